package machine

import "math"

// A guest is a process that sends commands in another process's session, while the owner keeps
// assigning its own seqs. The machine allocates each guest command a seq above GuestSeq. These seqs
// have a separate floor and reply cache, so guests neither collide with each other nor affect the
// owner's window.

// GuestSeq requests a guest seq when sent with ack 1. The response is WINDOW_FULL, and its text
// ends with the allocated seq. A cluster without guest support responds with the same code, and its
// text ends with the owner's floor.
const GuestSeq = 1 << 63

// RequestsGuestSeq reports whether a client's command requests a guest seq.
func (c *Command) RequestsGuestSeq() bool { return c.Seq == GuestSeq && c.Ack == 1 }

// GuestRequest converts a request for a guest seq into the command that the leader proposes.
func (c *Command) GuestRequest() Command {
	return Command{
		Kind:       KindSessionGuest,
		Namespace:  c.Namespace,
		Session:    c.Session,
		Secret:     c.Secret,
		Generation: c.Generation,
		Seq:        GuestSeq,
	}
}

// allocateGuest allocates the next guest seq. A duplicate request is harmless: it only wastes a
// seq.
func (m *Machine) allocateGuest(c *Command, _ uint64) Reply {
	s, rejection := m.authorize(c)
	switch {
	case s == nil:
		return rejection
	case m.onlyCleansUp(s): // the replies to guests would multiply the reserve
		return m.rejectInCleanup(s)
	case s.floor > GuestSeq-Window || s.guests == math.MaxUint64-GuestSeq:
		return m.fail(CodeRequestStale, "session %d has no guest seqs available; the lowest outstanding seq is %d",
			s.id, s.floor).withSeq(s.floor)
	}
	s = m.edit(s)
	s.guests++
	s.dropReplies(&s.guestReplies, s.guestFloor())
	m.forgetEnded(s)
	seq := GuestSeq + s.guests
	return m.fail(CodeWindowFull, "retry the command with guest seq %d", seq).withSeq(seq)
}

// isGuest reports whether seq was allocated to a guest.
func (s *session) isGuest(seq uint64) bool { return seq > GuestSeq && seq-GuestSeq <= s.guests }

// guestFloor returns the lowest of the last Window guest seqs. Guests send no acks, so the floor
// follows the allocations, and an older seq is rejected rather than executed again.
func (s *session) guestFloor() uint64 { return GuestSeq + 1 + s.guests - min(s.guests, Window) }

// floorOf returns the floor of the range that seq belongs to.
func (s *session) floorOf(seq uint64) uint64 {
	if s.isGuest(seq) {
		return s.guestFloor()
	}
	return s.floor
}

// stale reports whether seq is below its floor and can therefore never be executed.
func (s *session) stale(seq uint64) bool { return seq < s.floorOf(seq) }

// cacheOf returns the reply cache of the range that seq belongs to.
func (s *session) cacheOf(seq uint64) *replyCache {
	if s.isGuest(seq) {
		return &s.guestReplies
	}
	return &s.replies
}

// store caches a reply for retries. The record must be writable (see edit).
func (s *session) store(st *storedReply) {
	s.cacheOf(st.seq).add(st)
	s.in.chargeReplies(st.charge())
}

// use records that the owner has used seq. After a resume, the new owner starts above the highest
// seq used.
func (s *session) use(seq uint64) {
	if !s.isGuest(seq) {
		s.highest = max(s.highest, seq)
	}
}

// sessionsWithGuests returns the sessions that have had a guest, ordered by ID.
func (s *state) sessionsWithGuests() (hosts []*session) {
	s.sessions.Scan(func(_ uint64, ss *session) bool {
		if ss.guests > 0 {
			hosts = append(hosts, ss)
		}
		return true
	})
	return hosts
}

// guestRecords writes all guest counters, then all guest replies.
func (s *state) guestRecords(r *recorder) {
	hosts := s.sessionsWithGuests()
	for _, ss := range hosts {
		rec := r.begin(recGuests)
		rec.uint(&ss.id)
		rec.uint(&ss.guests)
		r.end(rec)
	}
	for _, ss := range hosts {
		for _, st := range ss.guestReplies.all() {
			rec := r.begin(recGuestReply)
			rec.uint(&ss.id)
			r.reply(&rec, st)
			r.end(rec)
		}
	}
}

// putGuests restores one record written by guestRecords.
func (l *loader) putGuests(kind byte, f *fields) {
	r := &f.r
	s, ok := l.m.sessions.Get(r.uint())
	if !ok {
		r.fail("guest record refers to an unknown session")
		return
	}
	if kind == recGuests {
		s.guests = r.uint()
		if s.guests == 0 || s.guests > math.MaxUint64-GuestSeq || s.id <= l.host {
			r.fail("invalid guest counter")
		}
		l.host = s.id
		return
	}
	st := &storedReply{}
	st.fields(f)
	if r.err != nil {
		return
	}
	if s.id < l.replyHost || !s.isGuest(st.seq) || s.guestReplies.place(st.seq) != s.guestReplies.len() {
		r.fail("guest replies are out of order")
		return
	}
	l.replyHost = s.id
	s.store(st)
}
