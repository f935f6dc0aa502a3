package session

import (
	"errors"
	"slices"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/pkg/client/lease"
)

// Reasons for a ticket to end without a grant, used when the service returned no error.
var (
	// ErrCancelled means that the wait was canceled.
	ErrCancelled = errors.New("wait was cancelled")
	// ErrTimedOut means that the wait reached its deadline.
	ErrTimedOut = errors.New("wait timed out")
)

// Request describes a request that may have to wait.
type Request struct {
	Name      string   // empty for a multi-lock request
	Names     []string // set for a multi-lock request
	NoHold    bool     // a barrier or latch wait, whose grant creates no hold or fencing token
	Reentrant bool
}

// QueueName returns the name used to address the ticket: the lock name, or the first name of a
// multi-lock request.
func (w *Request) QueueName() string {
	if len(w.Names) > 0 {
		return w.Names[0]
	}
	return w.Name
}

// Grant is one lock that the service granted to a ticket.
type Grant struct {
	Name  string
	Fence uint64
	Until int64 // cluster time at which the lock expires; 0 means never
}

// State is the state of a ticket. The state only advances, even if messages are duplicated, delayed
// or reordered.
type State uint8

// Ticket states.
const (
	// Requested means that no reply has arrived yet.
	Requested State = iota
	// Queued means that the ticket is in the wait queue.
	Queued
	// Granted means that Ticket.Grants holds all grants.
	Granted
	// Ended means that the wait failed with Ticket.Err.
	Ended
)

// Ticket tracks one pending request until it is granted or fails.
type Ticket struct {
	*Request
	Seq   uint64  // 0 until first sent
	Outer []*Hold // locks that the caller held when it made the request
	Owner any     // opaque caller data

	State     State
	Withdrawn bool // canceled by the caller; a grant must be released
	resending bool // the request is being resent
	Grants    []Grant
	Err       error
	Index     uint64 // log index of the latest reply about the ticket; 0 if known only from events

	singleGrant [1]Grant      // backing array for Grants in the single-lock case
	learned     time.Duration // monotonic time at which the client observed the current State
}

// Holding returns the distinct fencing tokens of t.Outer. A reentrant hold can appear several times
// in t.Outer.
func (t *Ticket) Holding() (fences []uint64) {
	for _, h := range t.Outer {
		if !slices.Contains(fences, h.Fence) {
			fences = append(fences, h.Fence)
		}
	}
	return fences
}

// InDoubt reports whether the cluster may have forgotten the ticket, because a renewal reply did
// not list it.
func (t *Ticket) InDoubt() bool { return t.resending }

// Track registers a ticket that has a sequence number and is about to be sent.
func (s *Core) Track(t *Ticket) { s.tickets[t.Seq] = t }

// Untrack reverts Track for a ticket whose request was not executed, and is sent again later.
func (s *Core) Untrack(t *Ticket) {
	delete(s.tickets, t.Seq)
	t.Seq = 0
}

// Acquired applies the reply to a ticket's request or to a retry. The result is true if the session
// must be renewed immediately.
func (s *Core) Acquired(t *Ticket, rep *coorddv1.LockAcquireReply, at lease.Instant) (renewNow bool) {
	t.resending = false
	switch rep.GetState() {
	case coorddv1.LockAcquireReply_GRANTED:
		if t.Names == nil {
			s.grant(t, Grant{t.Name, rep.GetFence(), rep.GetUntil()}, rep.GetIndex(), at)
			return false
		}
		for _, f := range rep.GetFences() {
			s.grant(t, Grant{f.GetName(), f.GetFence(), f.GetUntil()}, rep.GetIndex(), at)
		}
		if t.State < Granted { // the reply omits a lock that was already lost
			return s.abortPartial(t, ErrLost, at)
		}
	case coorddv1.LockAcquireReply_QUEUED:
		t.queue(rep.GetIndex(), at)
	default:
		s.EndTicket(t, ErrCancelled)
	}
	return false
}

// queue records that the ticket is queued.
func (t *Ticket) queue(index uint64, at lease.Instant) {
	t.Index = max(t.Index, index)
	if t.State < Queued {
		t.State = Queued
		t.learned = at.Mono
	}
}

// grant applies a grant, ignoring duplicates. index is the log index of the reply, or 0 for an
// event. The grants of a multi-lock ticket may arrive one by one; the ticket is granted once all
// have arrived.
func (s *Core) grant(t *Ticket, g Grant, index uint64, at lease.Instant) {
	if t.State >= Granted || s.ended || !t.collect(g) {
		return
	}
	// Fail a reentrant acquire if the lock was reported lost before this reply arrived.
	for _, h := range t.Outer {
		if h.Fence == g.Fence && h.Ended != nil && h.Ended != ErrReleased {
			s.EndTicket(t, h.Ended)
			return
		}
	}
	t.State = Granted
	t.Index = index
	t.learned = at.Mono
	delete(s.tickets, t.Seq)
}

// collect records a grant and reports whether the ticket has all its grants.
func (t *Ticket) collect(g Grant) bool {
	if t.Names == nil {
		g.Name = t.Name
		t.Grants = append(t.singleGrant[:0], g)
		return true
	}
	known := func(name string) bool {
		return slices.ContainsFunc(t.Grants, func(g Grant) bool { return g.Name == name })
	}
	if slices.Contains(t.Names, g.Name) && !known(g.Name) {
		t.Grants = append(t.Grants, g)
	}
	return len(t.Grants) == len(t.Names)
}

// EndTicket ends a ticket without a grant. A granted or ended ticket is left unchanged.
func (s *Core) EndTicket(t *Ticket, cause error) {
	if t.State < Granted {
		t.State = Ended
		t.Err = cause
		delete(s.tickets, t.Seq)
	}
}

// abortPartial ends a ticket that lost a lock before all of its grants arrived. A multi-lock ticket
// may still hold the other locks, which must be released. In that case the result is true, and the
// session must be renewed immediately.
func (s *Core) abortPartial(t *Ticket, cause error, at lease.Instant) (renewNow bool) {
	s.EndTicket(t, cause)
	if t.Names != nil {
		s.Abandon(t, at)
	}
	return t.Names != nil
}

// Cancelled applies the reply to a ticket's cancellation. If the ticket was granted in the
// meantime, Cancelled returns the grant, which the caller must release. For a multi-lock ticket,
// only renewal replies list the grants, so known is false and the ticket is tracked as orphaned.
func (s *Core) Cancelled(t *Ticket, rep *coorddv1.LockCancelReply, at lease.Instant) (got *Grant, known bool) {
	if rep.GetState() == coorddv1.LockCancelReply_ALREADY_GRANTED && rep.GetFence() != 0 { // not a barrier or latch
		if t.Names != nil {
			s.Abandon(t, at)
			return nil, false
		}
		got = &Grant{Name: t.Name, Fence: rep.GetFence()}
	}
	// A reentrant acquire has no ticket in the service, which forgets the request as soon as its
	// reply is acknowledged.
	if got == nil && t.State == Granted && t.Reentrant && slices.Contains(t.Holding(), t.Grants[0].Fence) {
		got = &t.Grants[0]
	}
	s.EndTicket(t, ErrCancelled)
	return got, true
}

// Abandon records an abandoned multi-lock ticket whose grants are not all known. Renewal replies
// list the locks that the ticket holds, so the caller must renew the session immediately.
func (s *Core) Abandon(t *Ticket, at lease.Instant) {
	s.EndTicket(t, ErrCancelled)
	if !s.ended {
		t.learned = at.Mono
		s.abandoned[t.Seq] = t
	}
}
