package machine

import (
	"errors"
	"fmt"
	"slices"

	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/protocol/fenceset"
	"github.com/coordd/coordd/pkg/idgen"
	"github.com/coordd/coordd/pkg/locks"
)

var errInconsistent = errors.New("inconsistent state")

// check verifies the invariants that hold between entries: locks, queues, tickets, sessions and
// deadlines must be mutually consistent. Tests call it after every entry, and Restore calls it
// once. It scans the whole state in O(n log n).
func (m *Machine) check() error {
	c := &checker{m: m, in: map[string]*space{}}
	if err := m.locks.Check(); err != nil {
		return err
	}
	if err := m.seqs.Check(); err != nil {
		return err
	}
	if m.v7Term > m.term {
		c.fail("UUIDv7 timestamp is from future term %d", m.v7Term)
	}
	if m.endedUpTo > m.now || m.now < 0 || m.endedUpTo < 0 {
		c.fail("invalid expiry horizon %d at cluster time %d", m.endedUpTo, m.now)
	}
	if err := m.barriers.Check(); err != nil {
		return err
	}
	if err := m.latches.Check(); err != nil {
		return err
	}
	if m.places() > overdrawn(MaxTickets) || m.sessions.Len() > reserveCeiling(MaxSessions) ||
		m.seqs.Len() > overdrawn(MaxSequences) {
		c.fail("cluster quota exceeded")
	}
	c.sessions()
	c.tickets()
	c.holds()
	c.timelines()
	c.sequences()
	c.numbers()
	c.rangeHistory()
	c.workers()
	c.takes()
	c.recent()
	c.windows()
	c.spent()
	c.marks()
	c.jobs()
	c.shards()
	c.members()
	c.quotas()
	m.countBytes(c.space)
	c.spaces()
	if c.err == nil && m.due.Len() != c.due {
		c.fail("deadline index has %d entries, want %d", m.due.Len(), c.due)
	}
	return c.err
}

type checker struct {
	m               *Machine
	err             error
	due             int // expected number of indexed deadlines
	granted, queued int
	parties         int
	in              map[string]*space // actual counts per namespace
}

// space returns the actual counts for a namespace.
func (c *checker) space(ns string) *space {
	if c.in[ns] == nil {
		c.in[ns] = &space{name: ns, quota: c.m.quotas.of(ns)}
	}
	return c.in[ns]
}

func (c *checker) fail(format string, args ...any) {
	if c.err == nil {
		c.err = fmt.Errorf("%w: "+format, append([]any{errInconsistent}, args...)...)
	}
}

func (c *checker) indexed(d due) {
	c.due++
	if _, ok := c.m.due.Get(d); !ok {
		c.fail("deadline %d of kind %d is not indexed", d.at, d.kind)
	}
	if d.at <= c.m.endedUpTo {
		c.fail("deadline %d of kind %d is not after the expiry horizon %d", d.at, d.kind, c.m.endedUpTo)
	}
}

func (c *checker) sessions() {
	m := c.m
	nonces := 0
	m.sessions.Scan(func(id uint64, s *session) bool {
		c.space(s.namespace).sessions++
		if s.in != m.spaces[s.namespace] {
			c.fail("session %d is not counted in its namespace", id)
		}
		c.indexed(due{at: s.deadline, kind: dueSession, a: id})
		switch {
		case s.id != id || id == 0 || id > m.lastSession:
			c.fail("session %d is stored under ID %d (last ID %d)", s.id, id, m.lastSession)
		case s.ttl < MinTTL || s.ttl > MaxTTL || s.renewed > m.now || s.floor == 0 || s.eventsSeen > s.eventSeq:
			c.fail("session %d: ttl %d, renewed %d, floor %d, events %d of %d",
				id, s.ttl, s.renewed, s.floor, s.eventsSeen, s.eventSeq)
		case subjects.CheckNamespace(s.namespace) != nil || len(s.owner) > MaxOwnerBytes ||
			CheckMetadata(s.metadata) != "":
			c.fail("session %d: invalid namespace, owner or metadata", id)
		case s.replies.len() > Window || s.ended.len() > MaxEndedTickets+Window+int(min(s.guests, Window)):
			c.fail("session %d: %d replies, %d ended tickets", id, s.replies.len(), s.ended.len())
		}
		if s.nonce != (digest{}) {
			nonces++
			if m.nonces[s.nonce] != id {
				c.fail("nonce of session %d maps to session %d", id, m.nonces[s.nonce])
			}
		}
		c.replies(s)
		c.ended(s)
		return c.err == nil
	})
	if c.err == nil && nonces != len(m.nonces) {
		c.fail("nonce index has %d entries, want %d", len(m.nonces), nonces)
	}
}

func (c *checker) replies(s *session) {
	replies, guestReplies := s.replies.all(), s.guestReplies.all()
	for i, st := range replies {
		inWindow := st.seq >= s.floor && st.seq-s.floor < Window && st.seq <= s.highest
		ordered := i == 0 || replies[i-1].seq < st.seq
		if !inWindow || !ordered {
			c.fail("session %d has an invalid reply for seq %d (floor %d, highest %d)", s.id, st.seq, s.floor, s.highest)
		}
	}
	for i, st := range guestReplies {
		if !s.isGuest(st.seq) || s.stale(st.seq) || i > 0 && guestReplies[i-1].seq >= st.seq {
			c.fail("session %d has an invalid reply for guest seq %d (%d guests)", s.id, st.seq, s.guests)
		}
	}
	for _, st := range slices.Concat(replies, guestReplies) {
		if _, both := c.m.ticket(s.id, st.seq); both {
			c.fail("session %d has both a reply and a ticket for seq %d", s.id, st.seq)
		}
		hasLists := st.reply.Lock != nil && (st.reply.Lock.Holders != nil || st.reply.Lock.Fences != nil)
		if st.reply.Session != nil || st.reply.Closed != 0 || hasLists {
			c.fail("session %d: cached reply for seq %d has fields that snapshots omit", s.id, st.seq)
		}
	}
}

func (c *checker) ended(s *session) {
	ended := s.ended.all()
	for i, e := range ended {
		t, ok := c.m.ticket(s.id, e.seq)
		validEnd := (e.bySeq == 0) != (e.byEvent == 0) && e.byEvent <= s.eventSeq
		ordered := i == 0 || ended[i-1].seq < e.seq
		if !ok || !t.ended() || !validEnd || !ordered {
			c.fail("session %d: invalid ended ticket %+v", s.id, e)
		}
	}
}

func (c *checker) tickets() {
	m := c.m
	holds := map[uint64]int{}
	waits := map[uint64]int{}
	ended := map[uint64]int{}
	fences := map[uint64]fenceset.Digest{}
	m.tickets.Scan(func(t *ticket) bool {
		s, ok := m.sessions.Get(t.session)
		validSeq := ok && t.seq != 0 && (t.seq <= s.highest || s.isGuest(t.seq))
		if !validSeq || keyNamespace(t.key) != s.namespace || subjects.CheckName(t.name()) != nil {
			c.fail("invalid ticket %d of session %d for %q", t.seq, t.session, t.key)
			return false
		}
		if t.kind > forLatch || (t.kind == forAll && !t.ended()) != (t.lockSet != nil) {
			c.fail("ticket %d of session %d has inconsistent kind %d (multi-lock: %t)",
				t.seq, t.session, t.kind, t.lockSet != nil)
			return false
		}
		switch {
		case t.ended():
			ended[t.session]++
			if t.arrival != 0 || t.until != 0 {
				c.fail("ticket %d of session %d has ended but still has a queue position", t.seq, t.session)
			}
		case t.holds():
			holds[t.session] += t.places()
			c.granted += t.places()
			fences[t.session] += c.holdsOf(t)
		default:
			waits[t.session] += t.places()
			c.space(s.namespace).waiters += t.places()
			c.placesOf(t)
		}
		return c.err == nil
	})
	m.sessions.Scan(func(id uint64, s *session) bool {
		if s.holds != holds[id] || s.waits != waits[id] || s.ended.len() != ended[id] ||
			s.quotaUsed() > MaxTicketsPerSession {
			c.fail("session %d counts %d holds, %d waits and %d ended tickets, but has %d, %d and %d",
				id, s.holds, s.waits, s.ended.len(), holds[id], waits[id], ended[id])
		}
		if s.fences != fences[id] {
			c.fail("session %d records the digest %x for its holds, but they have %x", id, s.fences, fences[id])
		}
		return c.err == nil
	})
	if c.queued != m.locks.Waiting() || c.parties != m.barriers.Waiting()+m.latches.Waiting() {
		c.fail("%d tickets wait for locks but the queues have %d; "+
			"%d wait at barriers and latches but the tables have %d",
			c.queued, m.locks.Waiting(), c.parties, m.barriers.Waiting()+m.latches.Waiting())
	}
}

// holdsOf checks a granted ticket against its holds, and returns their digest.
func (c *checker) holdsOf(t *ticket) (fences fenceset.Digest) {
	if t.lockSet != nil && (len(t.lockSet.keys) == 0 || len(t.lockSet.fences) != len(t.lockSet.keys)) {
		c.fail("ticket %d of session %d has %d locks and %d fences",
			t.seq, t.session, len(t.lockSet.keys), len(t.lockSet.fences))
		return fenceset.None
	}
	if key, fence := t.place(0); key != t.key || fence != t.fence || t.arrival != 0 || t.reason != "" {
		c.fail("granted ticket %d of session %d for %q does not match its first hold, %q with fencing token %d",
			t.seq, t.session, t.key, key, fence)
	}
	for i := range t.places() {
		key, fence := t.place(i)
		h, ok := c.m.locks.Hold(key, fence)
		sameTicket := ok && h.Live() && h.Session == t.session && h.Ticket == t.seq
		if !sameTicket || h.Until != t.until || h.Mode != t.mode || h.Permits != uint64(t.count) {
			c.fail("ticket %d of session %d was granted %q with fencing token %d, but the hold is %+v",
				t.seq, t.session, key, fence, h)
		}
		fences.Add(fence)
	}
	return fences
}

// placesOf checks a queued ticket against its queue positions.
func (c *checker) placesOf(t *ticket) {
	invalidSet := t.lockSet != nil && (len(t.lockSet.keys) == 0 || t.lockSet.keys[0] != t.key || t.lockSet.fences != nil)
	if t.fence != 0 || t.reason != "" || invalidSet {
		c.fail("invalid queued ticket %d of session %d (fence %d)", t.seq, t.session, t.fence)
		return
	}
	if t.until != locks.Forever {
		c.indexed(due{at: t.until, kind: dueWait, a: t.session, b: t.seq})
	}
	if t.isBarrierOrLatch() {
		c.parties++
		if p, ok := c.m.partyTable(t.kind).Party(t.key, t.arrival); !ok || p.Session != t.session ||
			p.Ticket != t.seq || p.Until != t.until {
			c.fail("ticket %d of session %d waits at %q, but the table has %+v", t.seq, t.session, t.key, p)
		}
		return
	}
	for i := range t.places() {
		c.queued++
		key, _ := t.place(i)
		w, ok := c.m.locks.Waiter(key, t.arrival)
		sameTicket := ok && w.Session == t.session && w.Ticket == t.seq
		if !sameTicket || w.Until != t.until || w.Mode != t.mode || w.Permits != uint64(t.count) {
			c.fail("ticket %d of session %d waits for %q as arrival %d, but the queue has %+v",
				t.seq, t.session, key, t.arrival, w)
		}
	}
}

func (c *checker) holds() {
	m := c.m
	live := 0
	m.locks.Scan("", func(l *locks.Lock) bool {
		c.space(keyNamespace(l.Key)).holds += len(l.Holds)
		for _, h := range l.Holds {
			d := due{at: h.Until, kind: dueHold, a: h.Fence}
			if h.Live() {
				// Comparing counts suffices, because holdsOf matched each granted ticket to
				// distinct holds.
				live++
			} else {
				d = due{at: h.DelayedUntil, kind: dueDelay, a: h.Fence}
			}
			if d.at == 0 {
				continue
			}
			c.indexed(d)
			if is, ok := m.due.Get(d); ok && is.key != l.Key {
				c.fail("hold deadline for lock %q is indexed under %q", l.Key, is.key)
			}
		}
		return c.err == nil
	})
	if live != c.granted {
		c.fail("%d live holds, but granted tickets account for %d", live, c.granted)
	}
}

// timelines checks that the free list is bounded and contains exactly the free locks that have a
// timeline, and that transitions are valid. Timelines were added in version 2.
func (c *checker) timelines() {
	m := c.m
	free := 0
	var buf timelineBuffer
	m.timelines.all.Scan(func(key string, ref timelineRef) bool {
		h, held := m.locks.FirstHold(key)
		if ref.stored == nil && (!held || !h.Live() || ref.granted == 0) {
			c.fail("timeline of %q is implicit at index %d, but the lock has no live hold", key, ref.granted)
		}
		if !held {
			_, held = m.locks.Get(key)
		}
		t := m.readTimeline(key, ref, &buf)
		if held != (t.slot == nil) {
			c.fail("timeline of %q disagrees with the lock table (marked free: %t)", key, held)
		}
		if t.slot != nil {
			free++
			if t.slot.key != key || t.slot.number > m.timelines.freed {
				c.fail("timeline of %q has the free slot of %q (number %d of %d)",
					key, t.slot.key, t.slot.number, m.timelines.freed)
			}
		}
		if t.length == 0 || t.length > longTimeline || uint64(t.length) > t.number {
			c.fail("timeline of %q has invalid length %d for %d transitions", key, t.length, t.number)
			return false
		}
		f := fields{reads: true, r: reader{data: t.last(Transitions), noText: true}}
		r := &f.r
		for len(r.data) > 0 && r.err == nil {
			r.uint() // length prefix
			var k Transition
			k.fields(&f)
			if k.Kind == 0 || k.Kind > TransitionReentered || k.Index > m.index || k.At > m.now {
				c.fail("invalid transition of %q: kind %d, index %d, time %d", key, k.Kind, k.Index, k.At)
			}
		}
		return c.err == nil
	})
	listed, last := 0, uint64(0)
	for s := m.freeTimelines.first; s != nil && listed <= free; s = s.next {
		listed++
		if s.number <= last {
			c.fail("free lock %q is out of order after number %d", s.key, last)
		}
		last = s.number
	}
	if free != m.freeTimelines.n || listed != free || free > MaxFreeTimelines {
		c.fail("%d free locks have a timeline, but the counter is %d and the list has %d",
			free, m.freeTimelines.n, listed)
	}
	if m.version < 1 || m.version < 2 && m.timelines.all.Len() > 0 {
		c.fail("invalid version %d for a state with %d timelines", m.version, m.timelines.all.Len())
	}
}

func (c *checker) sequences() {
	c.m.seqs.Ascend("", func(key string, _ idgen.Sequence) bool {
		c.space(keyNamespace(key)).seqs++
		return true
	})
}

// spaces checks the per-namespace counters against the actual state.
func (c *checker) spaces() {
	m := c.m
	m.barriers.All("", func(b *locks.Barrier) bool { c.space(keyNamespace(b.Key)).barriersAndLatches++; return true })
	m.latches.All("", func(l *locks.Latch) bool { c.space(keyNamespace(l.Key)).barriersAndLatches++; return true })
	if len(c.in) != len(m.spaces) {
		c.fail("%d namespaces are in use, but %d have counters", len(c.in), len(m.spaces))
	}
	m.spaceNames.Scan(func(ns string) bool {
		if ns != "" && m.spaces[ns] == nil {
			c.fail("namespace %s is listed, but has no counters", ns)
		}
		return true
	})
	for ns, has := range c.in { // iteration order is irrelevant: every namespace must match
		if !m.spaceNames.Contains(ns) {
			c.fail("namespace %s is in use, but is not listed", ns)
		}
		if counts := m.spaces[ns]; counts == nil || *counts != *has {
			c.fail("namespace %s counts %+v, but has %+v", ns, counts, has)
		}
		if has.sessions > MaxSessionsPerNamespace+SpareBriefSessions+SpareRetainedSessions ||
			has.barriersAndLatches > MaxBarriersAndLatches ||
			has.seqs > MaxSequencesPerNamespace || has.pools > MaxPoolsPerNamespace ||
			has.remembered > MaxRememberedPerNamespace+SpareBlockedKeys || has.spent > MaxSpentPerNamespace {
			c.fail("namespace %s exceeds a quota: %+v", ns, has)
		}
	}
}
