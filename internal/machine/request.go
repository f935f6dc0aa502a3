package machine

import (
	"sort"

	"github.com/coordd/coordd/api/coordd/v1/subjects"
)

// request carries out a command that has a seq, at most once.
func (m *Machine) request(c *Command, hash uint64) Reply {
	s, rejection := m.authorize(c)
	if s == nil {
		return rejection
	}
	if c.Seq == 0 {
		if c.Kind == KindSessionClose { // can't be executed twice anyway
			r, _ := m.applyRequest(s, c, hash)
			return r
		}
		return m.fail(CodeBadRequest, "the request has no seq")
	}
	s = m.edit(s)
	if !s.isGuest(c.Seq) { // a guest cannot know what the owner has received
		m.acknowledge(s, c)
	}

	// A ticket answers before the floor is looked at: a client may have acknowledged QUEUED and ask again.
	if t, ok := m.ticket(s.id, c.Seq); ok {
		m.totals.duplicates++
		if t.hash != hash {
			return m.reused(c.Seq)
		}
		return m.ticketReply(t)
	}
	if s.stale(c.Seq) {
		m.totals.duplicates++
		return m.fail(CodeRequestStale, "seq %d was acknowledged: the lowest outstanding one is %d", c.Seq, s.floorOf(c.Seq))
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
		// A tombstone needs a place in the window too. Without one the cancel stays outstanding, or an
		// acquire that comes later would be granted to nobody.
		if full, r := m.windowFull(s, c.Body.(*Cancel).Ticket); full {
			return r
		}
	}
	s.use(c.Seq)

	r, ticketed := m.applyRequest(s, c, hash)
	if ticketed {
		return r // the ticket is what answers a repeat
	}
	if c.Kind == KindSessionClose && !m.tooLate(c) {
		return r // the session and its reply cache are gone
	}
	s.store(&storedReply{seq: c.Seq, hash: hash, kind: c.Kind, reply: r})
	return r
}

// applyRequest applies a request for the first time, and reports whether a ticket was created.
func (m *Machine) applyRequest(s *session, c *Command, hash uint64) (r Reply, ticketed bool) {
	if m.tooLate(c) {
		return m.deadlineExceeded(), false
	}
	k := &kinds[c.Kind]
	if k.wait != nil {
		return k.wait(m, s, c, hash)
	}
	return k.request(m, s, c), false
}

// windowFull refuses a seq that is too far above the floor; the refusal is not stored.
func (m *Machine) windowFull(s *session, seq uint64) (bool, Reply) {
	if seq < s.floor || seq-s.floor < Window || s.isGuest(seq) {
		return false, Reply{}
	}
	return true, m.fail(CodeWindowFull, "seq %d is %d or more above the lowest outstanding one, %d", seq, Window, s.floor)
}

func (m *Machine) reused(seq uint64) Reply {
	return m.fail(CodeRequestReused, "seq %d was used for another command", seq)
}

// acknowledge takes note of what a client says to have received, and forgets what only it could ask for.
func (m *Machine) acknowledge(s *session, c *Command) {
	ack := c.Ack
	if ack == 0 && c.Kind != KindSessionKeepalive && c.Kind != KindSessionResume {
		ack = c.Seq
	}
	s.floor = max(s.floor, ack)
	s.eventsSeen = max(s.eventsSeen, min(c.EventsSeen, s.eventSeq))
	s.replies = s.replies.from(s.floor)
	m.forgetEnded(s)
}

// badName returns the refusal of a lock's, sequence's, barrier's or latch's name, if there is one.
func (m *Machine) badName(c *Command) (Reply, bool) {
	if r, bad := m.badNamespace(c); bad {
		return r, true
	}
	if err := subjects.CheckName(c.Name); err != nil {
		return m.fail(CodeBadName, "the name %v", err), true
	}
	return Reply{}, false
}

func (m *Machine) badNamespace(c *Command) (Reply, bool) {
	if err := subjects.CheckNamespace(c.Namespace); err != nil {
		return m.fail(CodeBadName, "the namespace %v", err), true
	}
	return Reply{}, false
}

// waits reports whether requests of a kind make tickets.
func waits(k Kind) bool { return kinds[k].wait != nil }

// storedReply is the reply to retries of one request. It is never changed.
type storedReply struct {
	seq       uint64
	hash      uint64
	kind      Kind
	tombstone bool // nothing was executed: the seq was cancelled before it came
	reply     Reply
}

// replyCache are the stored replies of one session from its floor on, ordered by seq. Its methods return
// the changed cache, and never write where an older one can see it: from moves the front, and
// with writes behind the end, or into a new array. That holds as long as each cache is changed once.
type replyCache []*storedReply

// initialReplyCapacity is large enough that a reply cache rarely grows, and small enough for a
// hundred thousand sessions.
const initialReplyCapacity = 4

func (rc replyCache) place(seq uint64) int {
	if n := len(rc); n == 0 || rc[n-1].seq < seq {
		return n // the usual case
	}
	return sort.Search(len(rc), func(i int) bool { return rc[i].seq >= seq })
}

func (rc replyCache) find(seq uint64) *storedReply {
	if i := rc.place(seq); i < len(rc) && rc[i].seq == seq {
		return rc[i]
	}
	return nil
}

// from drops what is below the floor.
func (rc replyCache) from(floor uint64) replyCache {
	if len(rc) == 0 || rc[0].seq >= floor {
		return rc
	}
	return rc[rc.place(floor):]
}

// with adds a reply whose seq is not there yet.
func (rc replyCache) with(st *storedReply) replyCache {
	i := rc.place(st.seq)
	if i == len(rc) && len(rc) < cap(rc) {
		return append(rc, st)
	}
	next := make(replyCache, 0, max(initialReplyCapacity, 2*len(rc)))
	return append(append(append(next, rc[:i]...), st), rc[i:]...)
}
