package gateway

import (
	"context"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/protocol/verb"
)

const (
	// readSpacing is the minimum interval between two reads of transitions.
	readSpacing = 100 * time.Millisecond
	// eventsPage is the page size for reading transitions.
	eventsPage = 1000
)

// streamTransitions completes a feed of transitions, and streams it.
func (c *call) streamTransitions(source feed) error {
	var first atomic.Pointer[position]
	source.subject = c.g.prefix + source.subject
	source.indexed = true
	source.spacing = readSpacing
	source.rewind = first.Load
	source.notify = func(m *nats.Msg) {
		if first.Load() != nil {
			return
		}
		if t := new(coorddv1.Transition); readMessage(m.Data, t) == nil && t.GetIndex() > 0 {
			first.Store(&position{index: t.GetIndex() - 1})
		}
	}
	return c.stream(source)
}

// lockEvents streams the transitions of one lock or election. position.number identifies the lock's
// last transition, and is 0 if the lock has no timeline.
func lockEvents(c *call) error {
	var readAt time.Time
	var readIndex uint64
	read := func(ctx context.Context, cluster string, after *position) (update, error) {
		var r coorddv1.LockWhyReply
		err := c.operator().Ask(ctx, verb.LockWhy.Name, c.name(), &coorddv1.LockWhyRequest{Cluster: cluster}, &r)
		if err != nil {
			return update{}, err
		}
		got := timelineUpdate(&r, c.name(), after)
		if after != nil && !readAt.IsZero() {
			got.poll = pollBeforeEviction(&r, readIndex, time.Since(readAt))
		}
		readAt = time.Now()
		readIndex = r.GetIndex()
		return got, nil
	}
	return c.streamTransitions(feed{subject: subjects.Watch(c.ns, c.name()), exact: c.name() + endOfName, read: read})
}

// timelineUpdate returns the part of a lock's timeline that follows a position.
func timelineUpdate(r *coorddv1.LockWhyReply, name string, after *position) update {
	timeline := r.GetTimeline()
	got := update{next: position{index: r.GetIndex()}}
	if len(timeline) > 0 {
		got.next.number = timeline[len(timeline)-1].GetNumber()
	}
	// A position beyond the current index comes from another cluster.
	if after == nil || after.index > r.GetIndex() {
		got.gap = after != nil
		return got
	}
	seen := slices.IndexFunc(timeline, func(t *coorddv1.Transition) bool {
		return t.GetIndex() > after.index ||
			t.GetIndex() == after.index && after.number != 0 && t.GetNumber() > after.number
	})
	if seen < 0 {
		seen = len(timeline)
	}
	for _, t := range timeline[seen:] {
		t.Name = name
		got.events = append(got.events, event{t.GetKind().String(), position{t.GetIndex(), t.GetNumber()}, t})
	}
	// An evicted timeline may have contained transitions after the position, even within the same
	// log entry.
	evicted := r.GetEvictedIndex() > after.index || r.GetEvictedIndex() == after.index && after.number != 0
	switch {
	case seen > 0: // the timeline covers the position
		got.gap = timeline[seen-1].GetNumber() != after.number
	case len(timeline) > 0 && timeline[0].GetNumber() > 1: // the timeline's start was truncated
		got.gap = evicted || timeline[0].GetNumber() != after.number+1
	default: // the timeline is new or absent; a leader of release 0.2.0 reports no evictions
		got.gap = evicted || after.number != 0 && r.GetEvictedIndex() == 0
	}
	return got
}

// pollBeforeEviction returns the poll interval: half the cluster's current retention time for a
// free lock's timeline. With a longer interval, the timeline could be evicted between polls, hiding
// a transition.
func pollBeforeEviction(r *coorddv1.LockWhyReply, previous uint64, elapsed time.Duration) time.Duration {
	if r.GetEvictedIndex() == 0 || r.GetIndex() <= previous || r.GetLock().GetState() != coorddv1.Lock_FREE {
		return pollInterval
	}
	retained := float64(elapsed) * float64(r.GetIndex()-r.GetEvictedIndex()) / float64(r.GetIndex()-previous)
	return max(readSpacing, time.Duration(min(retained/2, float64(pollInterval))))
}

// allEvents streams the transitions of all locks and elections with a given name prefix.
// position.number is the transition's ordinal within the log entry, or 0 for the whole entry.
func allEvents(c *call) error {
	m := &coorddv1.LockChangesRequest{PageSize: eventsPage}
	if err := extract(c.params, "prefix", &m.Prefix); err != nil {
		return err
	}
	read := func(ctx context.Context, cluster string, after *position) (got update, err error) {
		// Returns only the current index.
		m.Cluster = cluster
		m.AfterIndex = math.MaxUint64
		m.AfterOrdinal = 0
		if after != nil {
			m.AfterIndex = after.index
			m.AfterOrdinal = uint32(min(after.number, math.MaxUint32))
		}
		c.retainBytes(0)
		if err := c.reserve(ctx, batchReserve, maxBodyWait); err != nil {
			return got, err
		}
		var r coorddv1.LockChangesReply
		err = c.operator().Ask(ctx, verb.LockChanges.Name, "", m, &r)
		c.retainBytes(bodyCopies * proto.Size(&r)) // until the events are sent
		if err != nil {
			return got, err
		}
		got.gap = after != nil && !r.GetComplete()
		got.more = r.GetMore()
		got.next = position{index: r.GetIndex()}
		for _, t := range r.GetChanges() {
			at := position{t.GetIndex(), uint64(t.GetOrdinal())}
			got.events = append(got.events, event{t.GetKind().String(), at, t})
			if got.more {
				got.next = at
			}
		}
		return got, nil
	}
	return c.streamTransitions(feed{subject: subjects.Watch(c.ns, "") + ".>", prefix: m.Prefix, read: read})
}
