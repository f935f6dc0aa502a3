package sim

import (
	"time"

	replicated "github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/pkg/raft"
)

// Stamps and Stamped implement policy.StampCall.
func (m *message) Stamps() int { return int(m.count) }

// Stamped records the timestamps assigned to the message.
func (m *message) Stamped(lo int64, _ uint64) { m.stamps = &stamps{lo, m.count, m.floor} }

// stamp performs the timestamp oracle's next actions.
func (r *leadership) stamp() {
	n := r.n
	if n.leadership != r {
		return
	}
	wall := n.wall()
	if wall == 0 { // a real wall clock never reads zero
		wall = n.machine.service.Live().Wall()
	}
	reserved, _ := n.machine.service.Live().Stamps()
	next := r.stamps.Next(n.clock(), wall, reserved)
	for _, m := range next.Assigned {
		n.w.seen.ids.checkTimestamps(n, m.stamps.first, m.count)
		r.respond([]*message{m}, &response{stamps: m.stamps})
	}
	if next.RetryAfter > 0 {
		r.later(n.virtual(next.RetryAfter), r.stamp)
	}
	if next.Confirm {
		r.proveStamps()
	}
	if next.Hi != 0 && n.leadership == r {
		r.reserveStamps(next.Hi)
	}
}

// proveStamps confirms with a quorum that this node is still the leader.
func (r *leadership) proveStamps() {
	over := func(proven bool) {
		if r.n.leadership != r || r.n.soft.Role != raft.Leader || r.n.soft.Term != r.term {
			return
		}
		if proven {
			r.n.w.operated("timestamps after a quorum round")
		}
		r.calls -= len(r.stamps.Confirmed(proven))
		r.soon(r.stamp)
	}
	r.n.prove(pendingRead{floor: r.n.w.oracle.highestAck, done: func(raft.ReadState) { over(true) }, failed: func() { over(false) }})
}

// reserveStamps proposes to reserve the timestamps below hi.
func (r *leadership) reserveStamps(hi int64) {
	c := replicated.Command{Kind: replicated.KindTimestampWindow, Body: &replicated.TimestampWindow{Hi: hi}}
	err := r.propose([]replicated.Command{c}, nil, func(o *outcome) {
		switch {
		case o == nil: // the proposal is lost, and so is the leadership
		case o.reply.Code == replicated.OK:
			r.stamps.Reserved(o.reply.Stamps, o.index, o.reserved)
			r.stamp()
		default: // the machine rejected this node's clock, or the reservation has moved
			r.respond(r.stamps.Rejected(), &response{reply: *o.reply})
		}
	})
	if err != nil {
		r.reject(r.stamps.Rejected(), err)
	}
}

// stamps is a range of timestamps in a response. floor is the highest timestamp returned to any
// client when the request was sent.
type stamps struct {
	first, count int64
	floor        int64
}

// checkTimestamps checks that timestamps are unique and reserved.
func (b *idObserver) checkTimestamps(n *node, first, count int64) {
	for at := first; at < first+count; at++ {
		if b.made.stamps[at] {
			b.w.fail("node %d issues the duplicate timestamp %d", n.id, at)
		}
		b.made.stamps[at] = true
	}
	if first+count > b.stampHi {
		b.w.fail("node %d issues timestamps %d to %d; the reservation ends at %d", n.id, first, first+count-1, b.stampHi)
	}
}

// reservedStamps checks an entry's timestamp reservation.
func (b *idObserver) reservedStamps(c *replicated.Command, r *replicated.Reply) {
	const most, ahead = int64(10 * time.Second), int64(time.Minute)
	hi := c.Body.(*replicated.TimestampWindow).Hi
	lead := max(b.stampLead, b.wall-b.now)
	next := hi > b.stampHi && hi <= max(b.wall, b.stampHi)+most
	switch {
	case r.Code == replicated.OK:
		if !next || hi > b.now+lead+ahead || r.Stamps != hi || b.stampsRestored {
			b.wrong(c, r, "the window is not valid")
		}
		b.accepted(c, r)
		b.stampHi, b.stampLead = hi, lead
		return
	case r.Code == replicated.CodeRestored && b.stampsRestored:
	case r.Code == replicated.CodeTimeOverflow && (b.noClock() || b.tooFarAhead() > -clockSlack || hi > b.now+lead+ahead):
		b.rejectsClock()
	case !next && r.Code != replicated.CodeRestored: // a previous leader's reservation arrived late
	default:
		b.wrong(c, r, "the window can be reserved")
	}
	b.w.operated("timestamp window rejected")
}

// stamped checks that the timestamps a client received exceed all timestamps returned before it
// sent the request.
func (b *idObserver) stamped(c *client, s *stamps) {
	if s.first <= s.floor {
		b.w.fail("client %d receives timestamp %d; %d was returned before its request", c.number, s.first, s.floor)
	}
	b.made.stamped = max(b.made.stamped, s.first+s.count-1)
	b.stampedAt = b.w.now
}
