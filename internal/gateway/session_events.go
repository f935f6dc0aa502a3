package gateway

import (
	"cmp"
	"context"
	"math"
	"slices"
	"strconv"

	"github.com/nats-io/nats.go"
	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/api/coordd/v1/subjects"
)

// SessionEvents holds the events that a node retains for one session.
type SessionEvents struct {
	Recent []*coorddv1.Event // the latest events, oldest first; empty if all were evicted
	Last   uint64            // event_seq of the last event; 0 if the session ended and Recent is empty
	Ended  bool
}

// pushedEvents is how many session events are buffered for a slow client.
const pushedEvents = 256

// eventOverhead is the memory of a decoded event beyond its encoded size.
const eventOverhead = 512

var errUnconfirmed = reject(coorddv1.CodeNotLeader, "NATS has not confirmed the subscription")

var errDiverged = reject(coorddv1.CodeNotLeader, "this node's state differs from the majority's: retry on another node")

// sessionFeed delivers the events that the leader pushes to a session, and fills gaps from this
// node's replica. A position's number is the event_seq of the last event.
type sessionFeed struct {
	replica func(context.Context) (SessionEvents, error)
	pushed  chan *coorddv1.Event
	checked bool // the position was compared with the replica
	ended   bool // the session has no further events
}

// sessionEvents streams a session's events.
func sessionEvents(c *call) error {
	text, _ := c.segment.lookup("session")
	session, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		return badRequest("invalid session ID %.100q", text)
	}
	subject := c.g.prefix + subjects.Events(c.ns, session)
	f := &sessionFeed{pushed: make(chan *coorddv1.Event, pushedEvents)}
	f.replica = func(ctx context.Context) (none SessionEvents, err error) {
		if c.g.cfg.WithholdsReads() {
			c.cancel(errDiverged) // the stream could never fill a gap
			return none, errDiverged
		}
		c.retainBytes(0)
		if err := c.reserve(ctx, listingReserve, maxBodyWait); err != nil {
			return none, err
		}
		size := 0
		defer func() { c.retainBytes(size) }() // until the events are sent
		// Reading the replica bypasses NATS authorization, so check the permission with NATS first.
		sub, confirmed, err := c.listen(subject, func(*nats.Msg) {})
		if err != nil {
			return none, err
		}
		_ = sub.Unsubscribe() // fails only on a closed connection
		if !confirmed || c.g.cfg.SessionEvents == nil {
			return none, errUnconfirmed
		}
		found, err := c.g.cfg.SessionEvents(ctx, c.ns, session)
		if err != nil {
			return none, reject(coorddv1.CodeNotLeader, "this node failed to read the session: %v", err)
		}
		size = len(f.pushed) * eventOverhead // the update includes these
		for _, e := range found.Recent {
			size += eventOverhead + proto.Size(e)
		}
		return found, nil
	}
	notify := func(m *nats.Msg) { f.push(c.x.streams.sessionEvent(m)) }
	return c.stream(feed{subject: subject, notify: notify, read: f.read})
}

// sessionEvent decodes a notification once for all of its listeners, which hold the mutex. It returns
// nil for a malformed one.
func (t *streamTable) sessionEvent(m *nats.Msg) *coorddv1.Event {
	if t.decoded != m {
		t.decoded = m
		t.event = new(coorddv1.Event)
		if readMessage(m.Data, t.event) != nil {
			t.event = nil
		}
	}
	return t.event
}

func (f *sessionFeed) push(e *coorddv1.Event) {
	if e == nil {
		return
	}
	select {
	case f.pushed <- e:
	default: // the next read of the replica finds the event or the gap
	}
}

func (f *sessionFeed) drain(to []*coorddv1.Event, limit int) []*coorddv1.Event {
	for range min(len(f.pushed), limit) {
		to = append(to, <-f.pushed)
	}
	return to
}

func (f *sessionFeed) read(ctx context.Context, _ string, after *position) (update, error) {
	overflowed := len(f.pushed) == pushedEvents
	// The other events stay in the buffer, because no limit covers the memory of this update.
	pushed := f.drain(nil, eventsPerTurn)
	if f.checked && after != nil && !overflowed {
		if got := eventsAfter(after.number, pushed); len(got.events) > 0 && !got.gap {
			return f.deliver(got), nil
		}
	}
	found, err := f.replica(ctx)
	if err == nil {
		return f.complete(after, f.drain(pushed, pushedEvents), found), nil
	}
	pushed = f.drain(pushed, eventsPerTurn-len(pushed))
	switch {
	case !transient(err) || len(pushed) == 0:
		return update{}, err
	case after == nil:
		after = &position{number: startBefore(pushed, math.MaxUint64)}
	}
	// A node that cannot reach the leader over Raft may still receive its events over NATS.
	return f.deliver(eventsAfter(after.number, pushed)), nil
}

// complete merges the pushed events with those of the replica.
func (f *sessionFeed) complete(after *position, pushed []*coorddv1.Event, found SessionEvents) update {
	f.checked = true
	all := slices.Concat(pushed, found.Recent)
	// If the session's events were evicted, its last event_seq is also unknown.
	forgotten := found.Ended && len(found.Recent) == 0
	if foreign := after != nil && !forgotten && after.number > found.Last; foreign || after == nil {
		f.ended = found.Ended
		got := f.deliver(eventsAfter(startBefore(pushed, found.Last), all))
		got.gap = got.gap || foreign
		return got
	}
	got := f.deliver(eventsAfter(after.number, all))
	if got.next.number < found.Last || forgotten && !f.ended {
		got.gap = true
		got.next.number = max(got.next.number, found.Last)
		f.ended = found.Ended
	}
	return got
}

// startBefore returns the starting position of a new stream: after the last stored event, but
// before all pushed events.
func startBefore(pushed []*coorddv1.Event, last uint64) uint64 {
	for _, e := range pushed {
		last = min(last, e.GetEventSeq()-1)
	}
	return last
}

// deliver records whether an update contains the session's last event, and whether more are buffered.
func (f *sessionFeed) deliver(got update) update {
	got.more = len(f.pushed) > 0
	f.ended = f.ended || slices.ContainsFunc(got.events, func(e event) bool {
		return e.kind == coorddv1.Event_SESSION_EXPIRED.String()
	})
	return got
}

// eventsAfter returns the events after seq, deduplicated and in order.
func eventsAfter(seq uint64, all []*coorddv1.Event) update {
	slices.SortStableFunc(all, func(a, b *coorddv1.Event) int { return cmp.Compare(a.GetEventSeq(), b.GetEventSeq()) })
	got := update{next: position{number: seq}}
	for _, e := range all {
		if e.GetEventSeq() <= got.next.number {
			continue
		}
		got.gap = got.gap || e.GetEventSeq() != got.next.number+1
		got.next.number = e.GetEventSeq()
		got.events = append(got.events, event{e.GetKind().String(), got.next, e})
	}
	return got
}
