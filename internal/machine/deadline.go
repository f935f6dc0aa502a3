package machine

// Deadline kinds, in the order used to break ties: deadlines that free locks are processed before
// wait timeouts.
const (
	dueSession uint8 = 1 // a: session
	dueDelay   uint8 = 2 // a: fencing token of the delayed hold; key: its lock
	dueHold    uint8 = 3 // max-hold deadline: a is the fencing token, key is the lock
	dueWait    uint8 = 4 // a: session; b: seq of the ticket
	dueTake    uint8 = 5 // a, b: the two halves of the acquire record's ID
	dueMark    uint8 = 6 // a: fencing token of the hold that created the mark; key: the mark's ID
	dueRecent  uint8 = 7 // expiry of the recent-nonce table
	dueSpent   uint8 = 8 // expiry of the groups of spent nonces with this deadline
	dueJob     uint8 = 9 // a: fencing token of the job's last attempt; key: its lock

	dueShardGroup uint8 = 10 // key: the group's record; a, b: the two halves of the key's digest
)

// due is one deadline. The key does not affect the sort order.
type due struct {
	at   int64
	kind uint8
	a, b uint64
	key  string
}

func dueOrder(x, y due) bool {
	switch {
	case x.at != y.at:
		return x.at < y.at
	case x.kind != y.kind:
		return x.kind < y.kind
	case x.a != y.a:
		return x.a < y.a
	}
	return x.b < y.b
}

// endDue advances endedUpTo to now and expires everything whose deadline has been reached.
//
// All expired waiters leave their queues before any lock is granted. A single pass over the
// deadlines could grant a lock to a waiter whose session or wait has also expired, only to revoke
// it in the same entry. Removing a waiter may unblock those behind it; those grants happen last,
// after all blocking holds have expired.
func (m *Machine) endDue() {
	m.endedUpTo = m.now
	for {
		d, ok := m.due.Min()
		if !ok || d.at > m.endedUpTo {
			break
		}
		m.due.PopMin()
		m.ending = append(m.ending, d)
	}
	if len(m.ending) == 0 {
		return
	}
	for i := range m.ending {
		switch d := &m.ending[i]; d.kind {
		case dueSession:
			m.ownTickets = m.ticketsOf(d.a, m.ownTickets[:0])
			old, _ := m.sessions.Get(d.a)
			m.leaveQueues(m.edit(old), m.ownTickets, "session expired")
		case dueWait:
			m.timeOut(d.a, d.b)
		}
	}
	for i := range m.ending {
		switch d := &m.ending[i]; d.kind {
		case dueSession:
			m.expire(d.a)
		case dueDelay:
			m.endDelay(d.key, d.a)
		case dueHold:
			m.endMaxHold(d.key, d.a)
		case dueTake:
			m.deleteTakeRecord(m.dueTakeRecord(d))
		case dueMark:
			m.forgetMark(d.key)
		case dueRecent:
			m.recent = newRecent()
		case dueSpent:
			m.expireSpent(d.at)
		case dueJob:
			m.expireJob(d)
		case dueShardGroup:
			m.expireGroup(d.key)
		}
	}
	m.grantUnblocked()
	m.clearOwnTickets()
	clear(m.ending)
	m.ending = m.ending[:0]
}

// timeOut fails a pending request at its wait deadline, unless its session expired first.
func (m *Machine) timeOut(session, seq uint64) {
	t, _ := m.ticket(session, seq)
	old, _ := m.sessions.Get(session)
	s := m.edit(old)
	if !m.leave(s, t, "the wait ended") {
		return
	}
	m.totals.timeouts++
	eventSeq := m.emit(s, Event{
		Kind:       EventTimedOut,
		Name:       t.name(),
		Ticket:     t.seq,
		Generation: s.generation,
		Reason:     "the wait ended",
	})
	m.endTicket(s, t, TicketTimedOut, "the wait ended", 0, eventSeq)
}

// expire ends a session that was not renewed within its TTL. Its waiters have already left their
// queues.
func (m *Machine) expire(id uint64) {
	old, _ := m.sessions.Get(id)
	s := m.edit(old)
	m.totals.expiredSessions++
	m.emit(s, Event{Kind: EventSessionExpired, Generation: s.generation, Reason: "expired"})
	m.ownTickets = m.ticketsOf(id, m.ownTickets[:0])
	m.totals.expiredHolds += m.releaseAll(s, m.ownTickets, s.deadline)
	m.removeSession(s)
}
