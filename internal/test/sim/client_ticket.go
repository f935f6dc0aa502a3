package sim

import (
	"slices"

	replicated "github.com/coordd/coordd/internal/machine"
	core "github.com/coordd/coordd/internal/session"
	"github.com/coordd/coordd/pkg/client/lease"
)

// ticket is one acquire, or one wait at a barrier or a latch, from its sending to its grant or end.
type ticket struct {
	core.Ticket
	s       *clientSession
	cmd     replicated.Command // kind, name and body: what is asked again
	handled core.State         // what the process has acted upon
	job     *job               // that the lock is for; nil: none
}

func (s *clientSession) newTicket(cmd replicated.Command, names []string) *ticket {
	want := &core.Want{Name: names[0], Passage: cmd.Kind == replicated.KindBarrierWait || cmd.Kind == replicated.KindLatchWait}
	if len(names) > 1 {
		want.Name, want.Names = "", names
	}
	t := &ticket{s: s, cmd: cmd}
	t.Want, t.Owner = want, t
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

// requestTicket sends what makes a ticket, and takes the answer.
func (s *clientSession) requestTicket(what string, cmd replicated.Command, names ...string) *ticket {
	cmd.Namespace = namespace
	t := s.newTicket(cmd, names)
	t.Seq = s.execute(what, cmd, t.handleReply)
	s.core.Track(&t.Ticket)
	return t
}

// tickets are those that are asked or queued.
func (s *clientSession) tickets() (all []*ticket) {
	for _, t := range s.core.Tickets() {
		all = append(all, t.Owner.(*ticket))
	}
	return all
}

// handleReply takes the answer to the acquire, or to its repetition.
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
	case replicated.CodeLocked:
		w.operated("try refused")
	case replicated.CodeBadRequest:
		w.operated("upgrade refused") // the observer has looked at what it was refused for
	default:
		w.fail("client %d: %s is answered %s: %+v", s.c.number, t.Place(), r.Code, r.Detail)
	}
	s.core.EndTicket(&t.Ticket, core.ErrCancelled)
}

// follow acts upon what has become of the ticket.
func (t *ticket) follow() {
	before, s, w := t.handled, t.s, t.s.c.w
	if t.handled = t.State; t.State == before {
		return
	}
	switch {
	case t.State == core.Queued:
		s.plan() // renewals are the backup for the grant's event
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
	case t.Passage:
		w.seen.knows(s, t)
		w.operated("let through")
	case t.Withdrawn: // the answer to the cancellation says what is to be given back
		w.operated("granted to one who left")
	default:
		for _, g := range t.Got {
			s.addHold(g, t, t.Index)
		}
		if len(t.Got) > 1 {
			w.operated("several locks at once")
		}
	}
}

// cancel ends a wait, and gives back what it may have got.
func (s *clientSession) cancel(t *ticket) {
	t.Withdrawn = true
	cmd := replicated.Command{Kind: replicated.KindLockCancel, Namespace: namespace, Name: t.Place(), Body: &replicated.Cancel{Ticket: t.Seq}}
	s.execute("cancel", cmd, func(r *replicated.Reply) {
		if r.Code != replicated.OK {
			s.c.w.fail("client %d: the cancellation of ticket %d for %s is answered %s: %+v", s.c.number, t.Seq, t.Place(), r.Code, r.Detail)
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

// event takes what the service pushes.
func (s *clientSession) event(e *replicated.Event) {
	w := s.c.w
	if e.Kind == replicated.EventSessionExpired && e.Reason != "expired" {
		w.operated("told that another process took over")
	}
	n := s.core.Event(eventMessage(e), s.c.instant())
	for _, l := range n.Lost {
		entries := s.core.Drop(l.Fence, l.Why)
		if len(entries) > 0 {
			w.operated("told that a lock is lost")
		}
		if w.jobs && !w.rolling { // as if a done had crossed the news
			s.done("done too late", job{e.Name, jobKeys[0]}, l.Fence, func(*replicated.Reply) {})
		}
		if e.Until != 0 && s.c.rnd.chance(2) {
			for _, h := range entries {
				s.release(h.Name, h.Fence) // the service keeps others out until this holder can't believe in it any more
			}
		}
	}
	n.Lost = nil
	if i := slices.IndexFunc(s.holds(), func(h *hold) bool { return h.Fence == e.Fence }); i >= 0 && e.Kind == replicated.EventHandOverAsked {
		s.holds()[i].handOverRequested()
	}
	if n.RenewNow {
		w.operated("gap in the events")
	}
	s.follow(&n)
}

// follow acts upon what an event or a renewal has brought.
func (s *clientSession) follow(n *core.Actions) {
	if n.Over != "" {
		s.end(true)
		return
	}
	for _, t := range n.Tickets {
		t.Owner.(*ticket).follow()
	}
	for _, l := range n.Lost {
		s.core.Drop(l.Fence, l.Why)
		s.c.w.operated("hold missing in an answer")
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

// retry repeats the acquire of a ticket that the service did not mention: the answer is its present state.
func (t *ticket) retry() {
	s := t.s
	s.c.w.operated("asked for a ticket again")
	s.c.request("acquire", 0, func() (message, bool) {
		return message{cmd: s.enveloped(t.cmd, t.Seq)}, t.State < core.Granted && s.alive()
	}, func(a *response, _ lease.Instant) {
		if !s.ended && !s.gone(&a.reply) {
			t.handleReply(&a.reply)
		}
	})
}
