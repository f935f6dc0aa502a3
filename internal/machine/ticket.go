package machine

import (
	"strings"

	"github.com/coordd/coordd/pkg/locks"
)

// ticketKind is the type of request that created a ticket.
type ticketKind uint8

const (
	forLock    ticketKind = 0 // acquire of one lock
	forAll     ticketKind = 1 // acquire-all
	forBarrier ticketKind = 2
	forLatch   ticketKind = 3
)

// ticket tracks a request that was granted or queued. Stored tickets are immutable.
type ticket struct {
	session, seq uint64
	hash         uint64 // command hash
	key          string // lock key, shared with the lock table; the first key of an acquire-all
	fence        uint64 // granted: the current fencing token; ended: the last one
	arrival      uint64 // queued: arrival number
	until        int64  // queued: wait deadline; granted: max-hold deadline, or 0
	reason       string // ended: the cause
	lockSet      *lockSet
	count        uint32 // permits
	state        TicketState
	kind         ticketKind
	mode         Mode
}

// lockSet lists the locks of an acquire-all. It is immutable.
type lockSet struct {
	keys   []string // queued: all keys, in request order; granted: those still held
	fences []uint64 // granted: the fencing token of each hold
}

func ticketOrder(a, b *ticket) bool {
	if a.session != b.session {
		return a.session < b.session
	}
	return a.seq < b.seq
}

// name returns the lock's name without its namespace.
func (t *ticket) name() string { return keyName(t.key) }

// names returns the lock names of an acquire-all, or nil for other tickets.
func (t *ticket) names() []string {
	if t.lockSet == nil {
		return nil
	}
	return namesOf(t.lockSet.keys)
}

func namesOf(keys []string) []string {
	if keys == nil {
		return nil
	}
	names := make([]string, len(keys))
	for i, key := range keys {
		names[i] = keyName(key)
	}
	return names
}

// isBarrierOrLatch reports whether the ticket is for a barrier or latch, and thus never has holds.
func (t *ticket) isBarrierOrLatch() bool { return t.kind == forBarrier || t.kind == forLatch }

// holds reports whether the ticket holds any locks.
func (t *ticket) holds() bool { return t.state == TicketGranted && !t.isBarrierOrLatch() }

// ended reports whether the ticket is neither holding nor waiting.
func (t *ticket) ended() bool { return t.state != TicketQueued && !t.holds() }

// places returns the number of holds or queue positions of a live ticket.
func (t *ticket) places() int {
	if t.lockSet != nil {
		return len(t.lockSet.keys)
	}
	return 1
}

// place returns the ticket's i-th lock and, if it is held, its fencing token.
func (t *ticket) place(i int) (key string, fence uint64) {
	switch {
	case t.lockSet == nil:
		return t.key, t.fence
	case t.lockSet.fences == nil:
		return t.lockSet.keys[i], 0
	}
	return t.lockSet.keys[i], t.lockSet.fences[i]
}

// isFor reports whether the ticket is for the lock, barrier or latch with the given key.
func (t *ticket) isFor(key string) bool {
	for i := range t.places() {
		if k, _ := t.place(i); k == key {
			return true
		}
	}
	return t.key == key
}

// appendKey appends the key of a lock or sequence. Namespaces cannot contain NUL, so keys are
// unique and sort by namespace, then name.
func appendKey(b []byte, ns, name string) []byte { return append(append(append(b, ns...), 0), name...) }

func keyOf(ns, name string) string {
	return string(appendKey(make([]byte, 0, len(ns)+1+len(name)), ns, name))
}

func keyName(key string) string { return key[strings.IndexByte(key, 0)+1:] }

func keyNamespace(key string) string { return key[:max(0, strings.IndexByte(key, 0))] }

// ticket returns a session's ticket.
func (m *Machine) ticket(session, seq uint64) (*ticket, bool) {
	return m.tickets.Get(m.ticketAt(session, seq))
}

// ticketAt returns a lookup key without allocating.
func (m *Machine) ticketAt(session, seq uint64) *ticket {
	m.pivot.session = session
	m.pivot.seq = seq
	return &m.pivot
}

// ticketsOf appends a session's tickets, ordered by seq.
func (m *Machine) ticketsOf(session uint64, to []*ticket) []*ticket {
	m.tickets.Ascend(m.ticketAt(session, 0), func(t *ticket) bool {
		if t.session != session {
			return false
		}
		to = append(to, t)
		return true
	})
	return to
}

// clearOwnTickets clears the scratch list so that its tickets can be garbage collected.
func (m *Machine) clearOwnTickets() {
	clear(m.ownTickets)
	m.ownTickets = m.ownTickets[:0]
}

// ticketReply builds the reply to a request from its ticket's current state.
func (m *Machine) ticketReply(t *ticket) Reply {
	r := Reply{Index: m.index}
	switch t.state {
	case TicketQueued:
		r.Lock = &LockReply{State: StateQueued}
		if !t.isBarrierOrLatch() {
			r.Lock.Position = m.locks.Position(t.key, t.arrival)
			r.Lock.Holders = m.holders(t.key)
		}
	case TicketGranted:
		r.Lock = &LockReply{State: StateGranted, Fence: t.fence, Until: t.until, Fences: t.fences()}
	case TicketCancelled:
		r.Lock = &LockReply{State: StateCancelled}
	case TicketTimedOut:
		text := "timed out waiting for lock"
		switch t.kind {
		case forBarrier:
			text = "timed out waiting for all parties to reach the barrier"
		case forLatch:
			text = "timed out waiting for the latch to open"
		}
		r = m.fail(CodeWaitTimeout, "%s", text)
	default:
		r = m.fail(CodeNotHeld, "lock was granted, but is no longer held: %s", t.reason)
		r.Detail.Fence = t.fence
	}
	return r
}

// fences returns the remaining holds of a granted acquire-all.
func (t *ticket) fences() []NamedFence {
	if t.lockSet == nil {
		return nil
	}
	fs := make([]NamedFence, len(t.lockSet.keys))
	for i, key := range t.lockSet.keys {
		fs[i] = NamedFence{Name: keyName(key), Fence: t.lockSet.fences[i], Until: t.until}
	}
	return fs
}

// endTicket moves a live ticket with at most one hold to a final state, which is TicketGranted for
// a passed barrier or latch. Either bySeq or byEvent is nonzero and determines what acknowledges
// the end.
func (m *Machine) endTicket(s *session, t *ticket, end TicketState, reason string, bySeq, byEvent uint64) {
	m.tickets.Set(&ticket{
		session: t.session,
		seq:     t.seq,
		hash:    t.hash,
		state:   end,
		key:     t.key,
		fence:   t.fence,
		reason:  reason,
		kind:    t.kind,
		mode:    t.mode,
		count:   t.count,
	})
	s.in.bytes += endedCharge(t.key, reason)
	if t.state == TicketQueued {
		m.forgetWait(t)
		s.removeWaits(t.places())
	} else {
		s.holds--
	}
	if s.isGuest(bySeq) && !s.isGuest(t.seq) { // the owner never acknowledges a guest seq
		bySeq = s.highest + 1
	}
	s.addEnded(endedTicket{t.seq, bySeq, byEvent})
	if t.seq == TakeSeq && s.take != (digest{}) {
		m.linger(s)
		m.takeEnded(s, t)
	}
	m.forgetEnded(s)
}

// forgetWait removes a ticket's wait deadline from the index.
func (m *Machine) forgetWait(t *ticket) {
	if t.until != locks.Forever {
		m.due.Delete(due{at: t.until, kind: dueWait, a: t.session, b: t.seq})
	}
}

// endHold detaches a live hold from its ticket, and ends the ticket if that was its last hold. The
// caller must free or delay the hold.
func (m *Machine) endHold(s *session, key string, h *locks.Hold, reason string, bySeq, byEvent uint64) {
	if h.Until != 0 {
		m.due.Delete(due{at: h.Until, kind: dueHold, a: h.Fence})
	}
	s.fences.Remove(h.Fence)
	t, _ := m.ticket(s.id, h.Ticket)
	if t.places() == 1 {
		m.endTicket(s, t, TicketEnded, reason, bySeq, byEvent)
		return
	}
	rest := &lockSet{}
	for i, k := range t.lockSet.keys {
		if k != key {
			rest.keys = append(rest.keys, k)
			rest.fences = append(rest.fences, t.lockSet.fences[i])
		}
	}
	next := *t
	next.lockSet = rest
	next.key = rest.keys[0]
	next.fence = rest.fences[0]
	m.tickets.Set(&next)
	s.holds--
}
