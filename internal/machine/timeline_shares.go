package machine

import (
	"cmp"
	"slices"
	"strings"
)

// This file divides the timelines of free locks among the namespaces. Everything here is derived
// from the timelines, and no result depends on the order in which namespaces were added.

// largeShare is the number of free timelines above which a namespace is searched for one to evict.
// It bounds the search to MaxFreeTimelines / largeShare namespaces.
const largeShare = 64

// freeShare lists the free timelines of one namespace, longest free first.
type freeShare struct {
	namespace   string
	first, last *freeSlot
	n           int
}

// freeShares holds the share of each namespace. A share stays while its locks are held, because
// they become free again.
type freeShares struct {
	byNamespace map[string]*freeShare
	recent      *freeShare   // caches the last lookup
	used        int          // shares that are not empty
	large       []*freeShare // shares above largeShare, in no particular order
}

func (t *freeShares) of(ns string) *freeShare {
	if t.recent != nil && t.recent.namespace == ns {
		return t.recent
	}
	share := t.byNamespace[ns]
	if share == nil {
		if t.byNamespace == nil {
			t.byNamespace = map[string]*freeShare{}
		}
		share = &freeShare{namespace: strings.Clone(ns)}
		t.byNamespace[share.namespace] = share
	}
	t.recent = share
	return share
}

func (t *freeShares) add(s *freeSlot) {
	share := t.of(keyNamespace(s.key))
	s.share = share
	s.prevInShare = share.last
	if share.last == nil {
		share.first = s
		t.used++
	} else {
		share.last.nextInShare = s
	}
	share.last = s
	share.n++
	if share.n == largeShare+1 {
		t.large = append(t.large, share)
	}
}

func (t *freeShares) remove(s *freeSlot) {
	share := s.share
	if s.prevInShare == nil {
		share.first = s.nextInShare
	} else {
		s.prevInShare.nextInShare = s.nextInShare
	}
	if s.nextInShare == nil {
		share.last = s.prevInShare
	} else {
		s.nextInShare.prevInShare = s.prevInShare
	}
	s.prevInShare = nil
	s.nextInShare = nil
	share.n--
	switch share.n {
	case 0:
		t.used--
	case largeShare:
		t.large = slices.DeleteFunc(t.large, func(other *freeShare) bool { return other == share })
	}
}

// dropIfEmpty forgets a share whose last timeline was evicted.
func (t *freeShares) dropIfEmpty(share *freeShare) {
	if share.n == 0 {
		delete(t.byNamespace, share.namespace)
		t.recent = nil
	}
}

// nextEviction returns the lock that has been free the longest in a namespace above its fair share.
// If only small namespaces are above their share, it returns the longest free lock of all.
func (m *Machine) nextEviction() *freeSlot {
	l := &m.freeTimelines
	fairShare := MaxFreeTimelines / l.shares.used
	if !m.finished050() || l.first.share.n > fairShare {
		return l.first
	}
	var oldest *freeSlot
	for _, share := range l.shares.large {
		if share.n > fairShare && (oldest == nil || share.first.number < oldest.number) {
			oldest = share.first
		}
	}
	return cmp.Or(oldest, l.first)
}

// evictsInOrder reports whether every evicted timeline is known to be older than all that remain.
func (m *Machine) evictsInOrder() bool {
	first, _, _ := m.timelines.all.Min()
	last, _, _ := m.timelines.all.Max()
	return !m.finished050() || keyNamespace(first) == keyNamespace(last)
}
