package sim

import (
	"slices"

	replicated "github.com/coordd/coordd/internal/machine"
	core "github.com/coordd/coordd/internal/protocol/session"
	"github.com/coordd/coordd/pkg/client/lease"
)

// ticket tracks one acquire, barrier wait or latch wait from the request until it is granted or
// ends.
type ticket struct {
	core.Ticket
	s       *clientSession
	cmd     replicated.Command // kind, name and body, for retries
	handled core.State         // latest state that the client has handled
	job     *job               // job that the lock is for, or nil
	call    *jobCall           // scheduled job that the lock is for, or nil
}

func (s *clientSession) newTicket(cmd replicated.Command, names []string) *ticket {
	want := &core.Request{Name: names[0], NoHold: cmd.Kind == replicated.KindBarrierWait || cmd.Kind == replicated.KindLatchWait}
	if len(names) > 1 {
		want.Name, want.Names = "", names
	}
	t := &ticket{s: s, cmd: cmd}
	t.Request, t.Owner = want, t
	if a := replicated.As[*replicated.Acquire](cmd.Body); a != nil {
		want.Reentrant = a.Reentrant
		for _, h := range s.holds() {
			if slices.Contains(a.Holding, h.Fence) {
				t.Outer = append(t.Outer, &h.Hold)
			}
		}
	}
	return t
}

// requestTicket sends a command that creates a ticket and handles its reply.
func (s *clientSession) requestTicket(what string, cmd replicated.Command, names ...string) *ticket {
	cmd.Namespace = namespace
	t := s.newTicket(cmd, names)
	t.Seq = s.execute(what, cmd, t.handleReply)
	s.core.Track(&t.Ticket)
	return t
}

// tickets returns the tickets that are in flight or queued.
func (s *clientSession) tickets() (all []*ticket) {
	for _, t := range s.core.Tickets() {
		all = append(all, t.Owner.(*ticket))
	}
	return all
}

// handleReply handles the reply to the acquire or to a retry of it.
func (t *ticket) handleReply(r *replicated.Reply) {
	s := t.s
	switch w := s.c.w; r.Code {
	case replicated.OK:
		if s.core.Acquired(&t.Ticket, acquireReply(r), s.c.instant()) {
			s.keepalive()
		}
		t.follow()
		return
	case replicated.CodeWaitTimeout, replicated.CodeNotHeld, replicated.CodeDeadlock, replicated.CodeLimitMismatch:
	case replicated.CodeQuota: // the observer has verified the rejection
	case replicated.CodeLocked:
		w.operated("try-lock rejected")
	case replicated.CodeBadRequest:
		w.operated("upgrade rejected") // the observer has verified the reason
	default:
		w.fail("client %d: request for %s returned %s: %+v", s.c.number, t.QueueName(), r.Code, r.Detail)
	}
	s.core.EndTicket(&t.Ticket, core.ErrCancelled)
}

// follow handles a state change of the ticket.
func (t *ticket) follow() {
	before, s, w := t.handled, t.s, t.s.c.w
	if t.handled = t.State; t.State == before {
		return
	}
	switch {
	case t.State == core.Queued:
		s.plan() // renewals are the fallback for a lost grant event
		return
	case t.State == core.Ended:
		if t.Err == core.ErrTimedOut {
			w.operated("wait timed out")
		}
		return
	case before == core.Queued:
		w.operated("granted from the queue")
	}
	switch {
	case t.NoHold:
		w.seen.knows(s, t)
		w.operated("client passed a barrier or latch")
	case t.Withdrawn: // the cancel reply lists the holds to release
		w.operated("granted to a departed waiter")
	default:
		for _, g := range t.Grants {
			s.addHold(g, t, t.Index)
		}
		if len(t.Grants) > 1 {
			w.operated("multiple locks granted")
		}
	}
}

// cancel cancels a wait and releases the lock if it was already granted.
func (s *clientSession) cancel(t *ticket) {
	t.Withdrawn = true
	cmd := replicated.Command{Kind: replicated.KindLockCancel, Namespace: namespace, Name: t.QueueName(), Body: &replicated.Cancel{Ticket: t.Seq}}
	s.execute("cancel", cmd, func(r *replicated.Reply) {
		if r.Code != replicated.OK {
			s.c.w.fail("client %d: cancel of ticket %d for %s returned %s: %+v", s.c.number, t.Seq, t.QueueName(), r.Code, r.Detail)
		}
		if r.Lock.State == replicated.StateAlreadyGranted {
			s.c.w.happened("cancel races with the grant")
		}
		got, known := s.core.Cancelled(&t.Ticket, cancelReply(r), s.c.instant())
		t.follow()
		if !known {
			s.keepalive()
		} else if got != nil {
			s.release(got.Name, got.Fence)
		}
	})
}

// event handles an event pushed by the service.
func (s *clientSession) event(e *replicated.Event) {
	w := s.c.w
	if e.Kind == replicated.EventSessionExpired && e.Reason != "expired" {
		w.operated("client notified of a session takeover")
	}
	n := s.core.Event(eventMessage(e), s.c.instant())
	for _, l := range n.Lost {
		entries := s.core.Drop(l.Fence, l.Cause)
		if len(entries) > 0 {
			w.operated("client notified of a lost lock")
		}
		if w.jobs && !w.rolling { // simulate a lock.done that races with the event
			s.done("late job completion", job{e.Name, jobKeys[0]}, l.Fence, func(*replicated.Reply) {})
		}
		if e.Until != 0 && s.c.rnd.chance(2) {
			for _, h := range entries {
				// Otherwise the lock stays blocked until this holder's lease has expired.
				s.release(h.Name, h.Fence)
			}
		}
	}
	n.Lost = nil
	if i := slices.IndexFunc(s.holds(), func(h *hold) bool { return h.Fence == e.Fence }); i >= 0 && e.Kind == replicated.EventHandOverRequested {
		s.holds()[i].handOverRequested()
	}
	if n.RenewNow {
		w.operated("gap in the events")
	}
	s.follow(&n)
}

// follow performs the actions that result from an event or a renewal.
func (s *clientSession) follow(n *core.Actions) {
	if n.EndReason != "" {
		s.end(true)
		return
	}
	for _, t := range n.Tickets {
		t.Owner.(*ticket).follow()
	}
	for _, l := range n.Lost {
		s.core.Drop(l.Fence, l.Cause)
		s.c.w.operated("hold missing from a response")
	}
	for _, t := range n.Resend {
		t.Owner.(*ticket).retry()
	}
	for _, g := range n.Release {
		s.release(g.Name, g.Fence)
	}
	if n.RenewNow {
		s.keepalive()
	}
}

// retry resends the acquire of a ticket that was missing from a renewal response. The reply carries
// the ticket's current state.
func (t *ticket) retry() {
	s := t.s
	s.c.w.operated("ticket request retried")
	s.c.request("acquire", 0, func() (message, bool) {
		return message{cmd: s.enveloped(t.cmd, t.Seq)}, t.State < core.Granted && s.alive()
	}, func(a *response, _ lease.Instant) {
		if !s.ended && !s.gone(&a.reply) {
			t.handleReply(&a.reply)
		}
	})
}
