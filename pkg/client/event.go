package client

import (
	"fmt"
	"sync"

	"github.com/nats-io/nats.go"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/session"
)

// EventKind is the type of a session [Event].
type EventKind string

// Kinds of session events.
const (
	// EventGranted reports that a queued request was granted.
	EventGranted EventKind = "GRANTED"
	// EventLost reports that a held lock was lost. Reason is set if the service gave one.
	EventLost EventKind = "LOST"
	// EventTimedOut reports that a wait timed out.
	EventTimedOut EventKind = "TIMED_OUT"
	// EventHandOverAsked reports a request to hand over a held lock. Reason identifies the waiter.
	EventHandOverAsked EventKind = "HANDOVER_ASKED"
	// EventSessionExpired is the last event of an expired session.
	EventSessionExpired EventKind = "SESSION_EXPIRED"
)

// Event is a notification about a session or one of its locks.
type Event struct {
	Kind   EventKind
	Lock   string // name of the lock
	Fence  uint64
	Reason string
}

// Events returns a channel of the session's events, for display and logging. Do not rely on it for
// correctness; use contexts and errors instead. The channel is bounded and drops its oldest events
// if the reader falls behind. It is closed after the session ends.
func (s *Session) Events() <-chan Event { return s.events.ch }

type eventQueue struct {
	mu     sync.Mutex
	ch     chan Event
	closed bool
}

func newEventQueue() *eventQueue { return &eventQueue{ch: make(chan Event, 128)} }

func (q *eventQueue) put(e Event) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.putLocked(e)
}

func (q *eventQueue) putLocked(e Event) {
	for !q.closed {
		select {
		case q.ch <- e:
			return
		default:
		}
		select {
		case <-q.ch:
		default:
		}
	}
}

// close closes the channel. If last is true, it first sends e.
func (q *eventQueue) close(e Event, last bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		return
	}
	if last {
		q.putLocked(e)
	}
	q.closed = true
	close(q.ch)
}

// receive handles an event from the service. It runs on the subscription's goroutine.
func (s *Session) receive(m *nats.Msg) {
	var e coorddv1.Event
	if err := unmarshal(m.Data, &e); err != nil {
		s.cfg.log.Warn("failed to decode event", "session", s.id, "error", err)
		return
	}
	s.c.conn.recordIndex(e.GetIndex())
	s.mu.Lock()
	n := s.core.Event(&e, s.c.clock.Now())
	syncStateLocked(&n)
	s.mu.Unlock()
	s.applyActions(&n)
	if n.Deliver {
		s.events.put(Event{
			Kind:   EventKind(e.GetKind().String()),
			Lock:   e.GetName(),
			Fence:  e.GetFence(),
			Reason: e.GetReason(),
		})
	}
}

// syncStateLocked applies the changes in n to the affected tickets and locks.
func syncStateLocked(n *session.Actions) {
	for _, t := range n.Tickets {
		t.Owner.(*ticket).syncStateLocked()
	}
	for _, h := range n.Bounded {
		h.Owner.(*Lock).armMaxHoldLocked()
	}
}

// applyActions performs the actions that result from an event or a renewal.
func (s *Session) applyActions(n *session.Actions) {
	if n.EndReason != "" {
		s.end(fmt.Errorf("%s: %w", n.EndReason, ErrSessionExpired), true)
		return
	}
	if unverified := n.Verify; len(unverified) > 0 {
		s.background(func() { s.verify(unverified) })
	}
	for _, l := range n.Lost {
		s.drop(l.Fence, l.Cause, l.Reason)
	}
	for _, t := range n.Resend {
		s.resendTicket(t.Owner.(*ticket))
	}
	for _, g := range n.Release {
		s.release(g.Name, g.Fence, false, func(error) { s.renewNow() })
	}
	for _, t := range n.Returned {
		if confirmed := t.Owner.(*ticket).confirmed; confirmed != nil {
			confirmed()
		}
	}
	if n.RenewNow {
		s.renewNow()
	}
}
