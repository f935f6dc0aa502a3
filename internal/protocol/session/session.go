package session

import (
	"cmp"
	"slices"
	"strings"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/fenceset"
	"github.com/coordd/coordd/pkg/client/lease"
)

// Core is the client-side state of a session, except for the lease.
type Core struct {
	Seqs       Window // sequence numbers of the session's commands
	Generation uint64
	Drift      float64 // maximum rate difference between the client and cluster clocks
	EventsSeen uint64

	unreportedEvent uint64              // event seq reported by an incomplete reply; 0 if none
	tickets         map[uint64]*Ticket  // requested or queued tickets, by sequence number
	holds           map[uint64]*Hold    // latest acquisition, by fencing token
	fences          fenceset.Digest     // of the keys of holds
	limited         map[uint64]struct{} // keys of holds that have a max-hold
	abandoned       map[uint64]*Ticket  // abandoned multi-lock tickets, by sequence number
	ended           bool
}

// New returns the state of a session whose first command has sequence number first.
func New(first, generation uint64, drift float64) Core {
	return Core{Seqs: Window{next: first, floor: first}, Generation: generation, Drift: drift,
		tickets: make(map[uint64]*Ticket), holds: make(map[uint64]*Hold), abandoned: make(map[uint64]*Ticket)}
}

// End terminates the session locally and returns the tickets and holds that end with it.
func (s *Core) End(cause error) (tickets []*Ticket, holds []*Hold) {
	tickets, holds = s.Tickets(), s.Holds()
	for _, t := range tickets {
		s.EndTicket(t, cause)
	}
	clear(s.holds)
	clear(s.limited)
	s.fences = fenceset.None
	s.ended = true
	return tickets, holds
}

// Tickets returns the requested and queued tickets, ordered by sequence number.
func (s *Core) Tickets() (all []*Ticket) {
	for _, t := range s.tickets {
		all = append(all, t)
	}
	slices.SortFunc(all, bySeq)
	return all
}

// Actions lists what the caller must do after an event or a renewal.
type Actions struct {
	EndReason string    // why the session ended; if set, all other fields are empty
	Tickets   []*Ticket // tickets whose state may have changed
	Lost      []Loss    // holds to remove with Drop
	Bounded   []*Hold   // holds whose max-hold expiry changed
	Resend    []*Ticket // tickets to resend; the replies carry their current state
	Verify    []*Hold   // holds to verify with the service
	Release   []Grant   // unwanted grants to release
	Returned  []*Ticket // abandoned tickets that no longer hold any locks
	RenewNow  bool      // renew the session immediately
	Deliver   bool      // deliver the event to the application
}

// Loss describes a lost hold.
type Loss struct {
	Fence  uint64
	Cause  error
	Reason string // human-readable
}

const resumed = "resumed by another client"

// Event applies a session event from the service.
func (s *Core) Event(e *coorddv1.Event, at lease.Instant) (n Actions) {
	switch g := e.GetGeneration(); {
	case g > s.Generation:
		return Actions{EndReason: resumed}
	case g < s.Generation:
		return Actions{}
	case e.GetKind() == coorddv1.Event_SESSION_EXPIRED:
		return Actions{EndReason: "reported by the service"}
	}
	if e.GetEventSeq() > s.EventsSeen+1 {
		n.RenewNow = true // events were missed, so resynchronize from a renewal reply
	} else {
		s.EventsSeen = max(s.EventsSeen, e.GetEventSeq())
	}
	t := s.tickets[e.GetTicket()]
	n.Deliver = t != nil
	switch e.GetKind() {
	case coorddv1.Event_GRANTED:
		if t != nil {
			n.Deliver = !t.Withdrawn
			s.grant(t, Grant{e.GetName(), e.GetFence(), e.GetUntil()}, 0, at)
		}
	case coorddv1.Event_TIMED_OUT:
		if t != nil {
			s.EndTicket(t, ErrTimedOut)
		}
	case coorddv1.Event_LOST:
		cause := ErrLost
		if strings.HasPrefix(e.GetReason(), coorddv1.ReasonForced) {
			cause = ErrForced
		}
		// Do not deliver this event. The loss may already have been detected, so it is reported
		// when the lock is dropped.
		n.Deliver = false
		n.Lost = []Loss{{e.GetFence(), cause, e.GetReason()}}
		if t != nil { // the loss arrived before the grant
			n.RenewNow = s.abortPartial(t, cause, at) || n.RenewNow
		}
	default:
		n.Deliver = true
	}
	if t != nil {
		n.Tickets = []*Ticket{t}
	}
	return n
}

// KnownHolds returns the digest to send with a renewal. The response omits its lists if the service
// has the same holds and no further events. The result is None if the client needs the lists.
func (s *Core) KnownHolds() fenceset.Digest {
	if len(s.tickets) > 0 || len(s.abandoned) > 0 {
		return fenceset.None
	}
	return s.fences
}

// Reconcile updates the tickets and holds from the reply to a renewal that was sent at time sent.
func (s *Core) Reconcile(rep *coorddv1.SessionReply, sent, at lease.Instant) (n Actions) {
	if rep.GetGeneration() != s.Generation {
		return Actions{EndReason: resumed}
	}
	if rep.GetUnchanged() {
		return Actions{Bounded: s.boundAll(sent, rep.GetNow(), at)}
	}
	listed := make(map[uint64]bool, len(rep.GetHolds())) // by fencing token
	named := make(map[uint64]bool, len(rep.GetHolds()))  // by ticket
	active := make(map[uint64]bool, len(rep.GetHolds())) // tickets that hold or wait for a lock
	for _, h := range rep.GetHolds() {
		g, seq := Grant{h.GetName(), h.GetFence(), h.GetUntil()}, h.GetTicket()
		listed[g.Fence] = true
		named[seq] = true
		active[seq] = true
		if t := s.tickets[seq]; t != nil {
			s.grant(t, g, rep.GetIndex(), at)
			n.Tickets = append(n.Tickets, t)
		}
		if s.abandoned[seq] != nil {
			n.Release = append(n.Release, g)
		}
		for x := s.holds[g.Fence]; x != nil && g.Until != 0; x = x.next {
			x.Until = g.Until
			if s.bound(x, sent, rep.GetNow(), at) {
				n.Bounded = append(n.Bounded, x)
			}
		}
	}
	for _, t := range n.Tickets {
		// Only some of the locks are listed, so the others were lost.
		if t.Names != nil && t.State < Granted && !rep.GetIncomplete() {
			n.RenewNow = s.abortPartial(t, ErrLost, at) || n.RenewNow
		}
	}
	for _, w := range rep.GetWaits() {
		named[w.GetSeq()] = true
		if w.GetState() == coorddv1.Wait_QUEUED {
			active[w.GetSeq()] = true
		}
		if t := s.tickets[w.GetSeq()]; t != nil {
			n.RenewNow = s.waits(t, w.GetState(), rep.GetIndex(), at) || n.RenewNow
			n.Tickets = append(n.Tickets, t)
		}
	}
	s.missing(&n, rep, sent, listed, named, active)
	return n
}

// waits applies the reported state of a ticket that holds no lock. The result is true if the
// session must be renewed immediately.
func (s *Core) waits(t *Ticket, state coorddv1.Wait_State, index uint64, at lease.Instant) (renewNow bool) {
	switch state {
	case coorddv1.Wait_QUEUED:
		t.queue(index, at)
	case coorddv1.Wait_GRANTED:
		if t.NoHold { // lock grants are reported as holds
			s.grant(t, Grant{}, index, at)
		}
	case coorddv1.Wait_TIMED_OUT:
		s.EndTicket(t, ErrTimedOut)
	case coorddv1.Wait_CANCELLED:
		s.EndTicket(t, ErrCancelled)
	case coorddv1.Wait_ENDED:
		return s.abortPartial(t, ErrLost, at)
	}
	return false
}

// missing handles holds and tickets that the client tracks but a renewal reply does not list.
func (s *Core) missing(
	n *Actions, rep *coorddv1.SessionReply, sent lease.Instant, listed, named, active map[uint64]bool,
) {
	// An unlisted item is lost only if the reply is newer than the client's information: either the
	// reply has a higher index, or the request was sent after the client learned of the item.
	later := func(index uint64, learned time.Duration) bool {
		return !rep.GetIncomplete() && (index != 0 && rep.GetIndex() > index || sent.Mono > learned)
	}
	// Query each unlisted item individually if this reply is also incomplete and an event announced
	// by an earlier reply is still missing.
	missedEvent := rep.GetIncomplete() && s.unreportedEvent > s.EventsSeen
	for fence, h := range s.holds {
		switch {
		case listed[fence]:
		case later(h.index, h.learned):
			n.Lost = append(n.Lost, Loss{fence, ErrLost, "no longer listed by the service"})
		case missedEvent:
			n.Verify = append(n.Verify, h)
		}
	}
	for seq, t := range s.tickets {
		waiting := t.State == Queued && !t.resending && !t.Withdrawn
		if waiting && !named[seq] && (missedEvent || later(t.Index, t.learned)) {
			t.resending = true
			n.Resend = append(n.Resend, t)
		}
	}
	for seq, t := range s.abandoned {
		if !active[seq] && later(0, t.learned) {
			n.Returned = append(n.Returned, t)
			delete(s.abandoned, seq)
		}
	}
	slices.SortFunc(n.Lost, func(a, b Loss) int { return cmp.Compare(a.Fence, b.Fence) })
	slices.SortFunc(n.Verify, byFence)
	slices.SortFunc(n.Resend, bySeq)
	slices.SortFunc(n.Returned, bySeq)
	if rep.GetIncomplete() && !missedEvent {
		s.unreportedEvent = rep.GetEventSeq() // these events may still be in flight
		return
	}
	s.EventsSeen = max(s.EventsSeen, rep.GetEventSeq())
	s.unreportedEvent = 0
}

func byFence(a, b *Hold) int { return cmp.Compare(a.Fence, b.Fence) }
func bySeq(a, b *Ticket) int { return cmp.Compare(a.Seq, b.Seq) }
