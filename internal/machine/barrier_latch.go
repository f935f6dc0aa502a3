package machine

import (
	"cmp"

	"github.com/coordd/coordd/pkg/locks"
)

// partyTable is the interface shared by the barrier and latch tables.
type partyTable interface {
	Len() int
	Party(key string, arrival uint64) (*locks.Party, bool)
	Leave(key string, arrival uint64) (*locks.Party, bool)
}

// partyTable returns the barrier or latch table for the given ticket kind.
func (m *Machine) partyTable(kind ticketKind) partyTable {
	if kind == forBarrier {
		return &m.barriers
	}
	return &m.latches
}

// BarrierWait is the command to wait at a barrier until Parties tickets have arrived.
type BarrierWait struct {
	Parties uint64
	Wait    int64
}

func (b *BarrierWait) fields(f fields, _ byte) fields {
	f.uint(&b.Parties)
	f.int(&b.Wait)
	return f
}

// barrierWait adds a ticket to a barrier; the last arrival releases all parties. It reports whether
// a ticket was created. No ticket is created for a party that passes immediately.
func (m *Machine) barrierWait(s *session, c *Command, hash uint64) (Reply, bool) {
	if r, bad := m.badName(c); bad {
		return r, false
	}
	w := c.Body.(*BarrierWait)
	if bad := cmp.Or(CheckParties(w.Parties), checkWait(w.Wait)); bad != "" {
		return m.fail(CodeBadRequest, "%s", bad), false
	}
	key := keyOf(c.Namespace, c.Name)
	arrived := uint64(0)
	b, ok := m.barriers.Get(key)
	if ok {
		arrived = uint64(b.Waiting)
	} else if r, ok := m.barrierLatchQuota(s); !ok {
		return r, false
	}
	mustWait := arrived+1 < w.Parties && (!ok || b.Parties == w.Parties)
	if mustWait || !m.finished050() { // the last party frees all the others
		if r, ok := m.ticketQuota(s, 1); !ok {
			return r, false
		}
	}
	if w.Wait == 0 && mustWait {
		return m.fail(CodeWaitTimeout, "only %d of %d parties are at the barrier", arrived, w.Parties), false
	}
	if short := s.in.partyShortage(key, ok); short != nil && mustWait {
		return m.overQuota(s.namespace, short), false
	}
	before, until := m.barriers.Len(), m.waitEnd(w.Wait)
	state, arrival, passed := m.barriers.Wait(key, w.Parties, locks.Party{
		Session: s.id,
		Ticket:  c.Seq,
		Since:   m.now,
		Until:   until,
	})
	s.in.countBarriersAndLatches(key, m.barriers.Len()-before)
	switch state {
	case locks.BarrierMismatch:
		return m.fail(CodeLimitMismatch, "barrier %q is waiting for %d parties, but the request specifies %d",
			c.Name, b.Parties, w.Parties), false
	case locks.BarrierPassed:
		m.pass(passed)
		return m.passed(), false
	}
	return m.waitAt(s, &ticket{
		session: s.id,
		seq:     c.Seq,
		hash:    hash,
		key:     key,
		kind:    forBarrier,
		arrival: arrival,
		until:   until,
	}), true
}

// LatchWait is the command to wait until a latch opens.
type LatchWait struct {
	Wait int64
}

func (b *LatchWait) fields(f fields, _ byte) fields {
	f.int(&b.Wait)
	return f
}

// latchWait queues a ticket at a latch unless the latch is already open.
func (m *Machine) latchWait(s *session, c *Command, hash uint64) (Reply, bool) {
	if r, bad := m.badName(c); bad {
		return r, false
	}
	w := c.Body.(*LatchWait)
	if bad := checkWait(w.Wait); bad != "" {
		return m.fail(CodeBadRequest, "%s", bad), false
	}
	key := keyOf(c.Namespace, c.Name)
	l, ok := m.latches.Get(key)
	switch {
	case ok && l.Open():
		return m.passed(), false
	case w.Wait == 0:
		return m.fail(CodeWaitTimeout, "latch is not open"), false
	case !ok:
		if r, ok := m.barrierLatchQuota(s); !ok {
			return r, false
		}
	}
	if r, ok := m.ticketQuota(s, 1); !ok {
		return r, false
	}
	if short := s.in.partyShortage(key, ok); short != nil {
		return m.overQuota(s.namespace, short), false
	}
	before, until := m.latches.Len(), m.waitEnd(w.Wait)
	arrival, _ := m.latches.Wait(key, locks.Party{Session: s.id, Ticket: c.Seq, Since: m.now, Until: until})
	s.in.countBarriersAndLatches(key, m.latches.Len()-before)
	return m.waitAt(s, &ticket{
		session: s.id,
		seq:     c.Seq,
		hash:    hash,
		key:     key,
		kind:    forLatch,
		arrival: arrival,
		until:   until,
	}), true
}

// waitAt fills in and stores a barrier or latch waiter's ticket.
func (m *Machine) waitAt(s *session, t *ticket) Reply {
	t.state = TicketQueued
	s.addWaits(1)
	s.in.chargeWaiters(partyCharge(t.key))
	if t.until != locks.Forever {
		m.due.Set(due{at: t.until, kind: dueWait, a: t.session, b: t.seq})
	}
	m.tickets.Set(t)
	return m.ticketReply(t)
}

// passed returns the reply to a request that passed a barrier or latch without waiting.
func (m *Machine) passed() Reply {
	return Reply{Index: m.index, Lock: &LockReply{State: StateGranted}}
}

// pass notifies the waiters released by a barrier or latch.
func (m *Machine) pass(ps []*locks.Party) {
	for _, p := range ps {
		t, ok := m.ticket(p.Session, p.Ticket)
		if !ok {
			continue // the party has expired; unreachable unless a safety check is removed
		}
		old, _ := m.sessions.Get(p.Session)
		s := m.edit(old)
		eventSeq := m.emit(s, Event{Kind: EventGranted, Name: t.name(), Ticket: t.seq, Generation: s.generation})
		s.in.chargeWaiters(-partyCharge(t.key))
		m.endTicket(s, t, TicketGranted, "", 0, eventSeq)
	}
}

// LatchSet is the command to create a latch or set its count. A count of 0 opens and deletes the
// latch.
type LatchSet struct {
	Count uint64
}

func (b *LatchSet) fields(f fields, _ byte) fields {
	f.uint(&b.Count)
	return f
}

// latchSet creates a latch or sets its count.
func (m *Machine) latchSet(s *session, c *Command) Reply {
	if r, bad := m.badName(c); bad {
		return r
	}
	key := keyOf(c.Namespace, c.Name)
	in := c.Body.(*LatchSet)
	if _, ok := m.latches.Get(key); !ok && in.Count > 0 {
		if r, ok := m.barrierLatchQuota(s); !ok {
			return r
		}
		if short := s.in.lacksBytes(namedCharge(key)); short != nil {
			return m.overQuota(s.namespace, short)
		}
	}
	before := m.latches.Len()
	passed := m.latches.Set(key, in.Count)
	s.in.countBarriersAndLatches(key, m.latches.Len()-before)
	m.pass(passed)
	return Reply{Index: m.index, Latch: in.Count}
}

// LatchCountDown is the command to subtract N from a latch's count. N defaults to 1.
type LatchCountDown struct {
	N uint64
}

func (b *LatchCountDown) fields(f fields, _ byte) fields {
	f.uint(&b.N)
	return f
}

// latchCountDown decrements a latch's count.
func (m *Machine) latchCountDown(_ *session, c *Command) Reply {
	if r, bad := m.badName(c); bad {
		return r
	}
	count, passed, ok := m.latches.CountDown(keyOf(c.Namespace, c.Name), max(c.Body.(*LatchCountDown).N, 1))
	if !ok {
		return m.fail(CodeNotFound, "latch %q has not been set", c.Name)
	}
	m.pass(passed)
	return Reply{Index: m.index, Latch: count}
}
