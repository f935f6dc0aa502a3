package client

import (
	"cmp"
	"context"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/session"
)

// inheritedHold is a hold that a resumed session took over. The client renews the hold although no
// caller owns it, so a request that queued behind it would wait forever.
type inheritedHold struct {
	levels  []*Lock // one per reentrant level
	permits uint64  // of a semaphore
	index   uint64  // log index of the resume

	// Guarded by the session's mutex.
	claimed bool // an acquire has returned the hold
	listed  bool // Session.Locks has returned the hold, so a caller may be using it
}

// inherit records a lock of a session that has not begun yet.
func (s *Session) inherit(l *Lock, permits, index uint64) {
	if s.inherited == nil {
		s.inherited = make(map[string][]*inheritedHold)
	}
	h := s.inheritedHoldOf(l)
	if h == nil {
		h = &inheritedHold{permits: permits, index: index}
		s.inherited[l.Name()] = append(s.inherited[l.Name()], h)
	}
	h.levels = append(h.levels, l)
}

func (s *Session) inheritedHoldOf(l *Lock) *inheritedHold {
	for _, h := range s.inherited[l.Name()] {
		if h.levels[0].Fence() == l.Fence() {
			return h
		}
	}
	return nil
}

func (l *Lock) isInherited() bool { return l.s.inheritedHoldOf(l) != nil }

// claimInherited grants t from inherited holds that no caller owns, and reports whether it did. The
// error means that t would wait for such a hold.
func (s *Session) claimInherited(t *ticket) (granted bool, err error) {
	if s.inherited == nil || t.NoHold || s.Err() != nil {
		return false, nil
	}
	names := t.Names
	if names == nil {
		names = []string{t.Name}
	}
	s.mu.Lock()
	var matches []*inheritedHold
	var blockedBy string
	for _, name := range names {
		match, blocks := s.findInheritedLocked(name, t.spec)
		if match != nil {
			matches = append(matches, match)
		}
		if blocks {
			blockedBy = name
		}
	}
	granted = len(matches) == len(names) && s.err == nil
	if granted {
		s.grantInheritedLocked(t, matches)
	}
	s.mu.Unlock()

	switch {
	case granted:
		for _, h := range matches {
			for _, nested := range h.levels[1:] { // the caller releases only one level
				nested.UnlockAsync()
			}
		}
	case blockedBy != "" && !t.spec.tryOnce():
		err = localError(coorddv1.CodeBadRequest, "the resumed session already holds %q in a form that "+
			"does not match this call; get that lock from Session.Locks, and use or release it", blockedBy)
	}
	return granted, err
}

// findInheritedLocked returns an unowned hold on name that matches spec, if any. blocks reports
// whether the unowned holds would keep a new request waiting.
func (s *Session) findInheritedLocked(name string, spec *acquireSpec) (match *inheritedHold, blocks bool) {
	mode := cmp.Or(spec.mode, Exclusive)
	var permits uint64
	for _, h := range s.inherited[name] {
		switch l := h.levels[0]; {
		case h.claimed || l.ended.Load() != nil:
		case h.listed:
			if mode == Exclusive && !spec.Reentrant {
				s.cfg.warnAlways(s.ctx, "the request conflicts with an inherited lock that Session.Locks returned; "+
					"use or release that lock", "lock", name, "fence", l.Fence())
			}
		case l.mode != mode:
			blocks = true
		case mode == Exclusive || mode == Shared || h.permits == spec.options.count:
			return h, true
		default:
			permits += h.permits
			blocks = permits+spec.options.count > spec.options.limit
		}
	}
	return nil, blocks
}

// grantInheritedLocked replaces the holds' locks with locks that derive from the context of t.
func (s *Session) grantInheritedLocked(t *ticket, holds []*inheritedHold) {
	for _, h := range holds {
		h.claimed = true
		old := h.levels[0]
		old.stopTimerLocked()
		old.end(ErrReleased)
		s.core.Leave(&old.hold)
		t.Grants = append(t.Grants, old.hold.Grant)
		t.Index = h.index
	}
	t.State = session.Granted
	t.syncStateLocked()
}

// continueTerm publishes the value of a campaign that claimed an inherited leadership. On failure,
// continueTerm resigns.
func (l *Leadership) continueTerm(ctx context.Context, spec *acquireSpec, value []byte) (err error) {
	proclaim := func(ctx context.Context) error { return l.Proclaim(ctx, value) }
	if spec.tryOnce() {
		err = proclaim(ctx)
	} else {
		err = spec.retryThroughOutages(ctx, proclaim)
	}
	if err != nil {
		l.discard()
	}
	return err
}
