package machine

import "github.com/coordd/coordd/api/coordd/v1/subjects"

// request executes a command that has a seq, at most once.
func (m *Machine) request(c *Command, hash uint64) Reply {
	s, rejection := m.authorize(c)
	if s == nil {
		return rejection
	}
	if c.Seq == 0 {
		if c.Kind == KindSessionClose { // a session can only be closed once, so the seq is optional
			r, _ := m.applyRequest(s, c, hash)
			return r
		}
		return m.fail(CodeBadRequest, "seq is required")
	}
	s = m.edit(s)
	if !s.isGuest(c.Seq) { // ignore a guest's acks: only the owner knows what it has received
		m.acknowledge(s, c)
	}

	// Check for a ticket before checking the floor: a client may acknowledge QUEUED and then resend
	// the request.
	if t, ok := m.ticket(s.id, c.Seq); ok {
		m.totals.duplicates++
		if t.hash != hash {
			return m.reused(c.Seq)
		}
		return m.ticketReply(t)
	}
	if s.stale(c.Seq) {
		m.totals.duplicates++
		floor := s.floorOf(c.Seq)
		return m.fail(CodeRequestStale, "seq %d was already acknowledged; the lowest outstanding seq is %d",
			c.Seq, floor).withSeq(floor)
	}
	if old := s.cacheOf(c.Seq).find(c.Seq); old != nil {
		m.totals.duplicates++
		if old.tombstone && waits(c.Kind) {
			return old.reply
		}
		if old.tombstone || old.hash != hash {
			return m.reused(c.Seq)
		}
		return old.reply
	}
	if full, r := m.windowFull(s, c.Seq); full {
		return r
	}
	if c.Kind == KindLockCancel {
		// The tombstone also needs a slot in the window. If there is none, the cancel must remain
		// outstanding; otherwise a delayed acquire could be granted with no caller waiting for it.
		if full, r := m.windowFull(s, c.Body.(*Cancel).Ticket); full {
			return r
		}
	}
	if m.repliesFull(s, c) {
		return m.narrowWindowFull(s)
	}
	s.use(c.Seq)

	r, ticketed := m.applyRequest(s, c, hash)
	if ticketed {
		return r // retries are served from the ticket's state
	}
	if c.Kind == KindSessionClose && !m.pastDeadline(c) {
		return r // the session and its reply cache were deleted
	}
	s.store(&storedReply{seq: c.Seq, hash: hash, kind: c.Kind, reply: r})
	return r
}

// applyRequest applies a request for the first time, and reports whether a ticket was created.
func (m *Machine) applyRequest(s *session, c *Command, hash uint64) (r Reply, ticketed bool) {
	if m.pastDeadline(c) {
		return m.deadlineExceeded(), false
	}
	if m.onlyCleansUp(s) && c.AddsState() {
		return m.rejectInCleanup(s), false
	}
	k := &kinds[c.Kind]
	if k.wait != nil {
		return k.wait(m, s, c, hash)
	}
	return k.request(m, s, c), false
}

// withSeq sets Detail.Seq of a rejection. The text must end with the same number, because clients
// up to 0.3.0 parse the text.
func (r Reply) withSeq(seq uint64) Reply {
	r.Detail.Seq = seq
	return r
}

// windowFull rejects a seq that is too far above the floor. The rejection is not cached.
func (m *Machine) windowFull(s *session, seq uint64) (bool, Reply) {
	if seq < s.floor || seq-s.floor < Window || s.isGuest(seq) {
		return false, Reply{}
	}
	return true, m.fail(CodeWindowFull, "seq %d is outside the window of %d requests; the lowest outstanding seq is %d",
		seq, Window, s.floor).withSeq(s.floor)
}

func (m *Machine) reused(seq uint64) Reply {
	return m.fail(CodeRequestReused, "seq %d was already used for a different command", seq)
}

// acknowledge records what the client has received, and drops the replies and tickets that it can
// no longer request.
func (m *Machine) acknowledge(s *session, c *Command) {
	ack := c.Ack
	if ack == 0 && c.Kind != KindSessionKeepalive && c.Kind != KindSessionResume {
		ack = c.Seq
	}
	s.floor = max(s.floor, ack)
	s.eventsSeen = max(s.eventsSeen, min(c.EventsSeen, s.eventSeq))
	s.dropReplies(&s.replies, s.floor)
	m.forgetEnded(s)
}

// badName returns an error reply if the command's namespace or name is invalid.
func (m *Machine) badName(c *Command) (Reply, bool) {
	if r, bad := m.badNamespace(c); bad {
		return r, true
	}
	if err := subjects.CheckName(c.Name); err != nil {
		return m.fail(CodeBadName, "invalid name: %v", err), true
	}
	return Reply{}, false
}

func (m *Machine) badNamespace(c *Command) (Reply, bool) {
	if err := subjects.CheckNamespace(c.Namespace); err != nil {
		return m.fail(CodeBadName, "invalid namespace: %v", err), true
	}
	return Reply{}, false
}

// waits reports whether requests of kind k create tickets.
func waits(k Kind) bool { return kinds[k].wait != nil }
