package machine

import (
	"github.com/coordd/coordd/pkg/idgen"
	"github.com/coordd/coordd/pkg/locks"
)

// This file defines what each object is charged against the byte quota. The charges decide which
// requests succeed, so changing one requires a new command version. A charge may depend only on
// what a snapshot stores, and never on an error text, which differs between releases.

// The fixed charges cover the records and their index entries.
const (
	sessionBytes     = 1024
	holdBytes        = 512
	waiterBytes      = 768 // at least holdBytes, so that a grant needs no room
	declaredBytes    = 64  // per fencing token that a waiter declares
	endedTicketBytes = 192
	replyBytes       = 256
	errorBytes       = 768 // includes a text that quotes a name
	takeBytes        = 448
	spentBytes       = 64
	markBytes        = 320
	namedBytes       = 256 // a sequence, pool, barrier or latch
	openNumberBytes  = 192
	workerSlotBytes  = 192 + MaxOwnerBytes
	mapBytes         = 320
	mapEntryBytes    = 80
)

func textCharge(n int) int64 { return int64(allocatedBytes(n)) }

func metadataCharge(md map[string]string) int64 {
	if len(md) == 0 {
		return 0
	}
	return mapBytes + int64(len(md))*mapEntryBytes + textCharge(metadataSize(md))
}

func sessionCharge(owner string, md map[string]string) int64 {
	return sessionBytes + textCharge(len(owner)) + metadataCharge(md)
}

// placeCharge is the variable part of a hold or a queue position. Each lock of an acquire-all is
// charged for the metadata, because a snapshot stores one copy per lock.
func placeCharge(key string, md map[string]string, value []byte) int64 {
	return 2*textCharge(len(key)) + metadataCharge(md) + textCharge(len(value))
}

func holdCharge(key string, h *locks.Hold) int64 {
	return holdBytes + placeCharge(key, h.Metadata, h.Value)
}

func waiterCharge(key string, w *locks.Waiter) int64 {
	return waiterBytes + int64(len(w.Holding))*declaredBytes + placeCharge(key, w.Metadata, w.Value)
}

// charges returns the bytes that a request adds if it is granted, and if it queues.
func (a *Acquire) charges(keys []string) (granted, queued int64) {
	for _, key := range keys {
		n := placeCharge(key, a.Metadata, a.Value)
		granted += holdBytes + n
		queued += waiterBytes + int64(len(a.Holding))*declaredBytes + n
	}
	return granted, queued
}

func partyCharge(key string) int64 { return waiterBytes + textCharge(len(key)) }

func namedCharge(key string) int64 { return namedBytes + textCharge(len(key)) }

func endedCharge(key, reason string) int64 {
	return endedTicketBytes + textCharge(len(key)+len(reason))
}

func takeCharge(sealed []byte) int64 { return takeBytes + textCharge(len(sealed)) }

func markCharge(id string, k *Mark) int64 { return markBytes + textCharge(2*len(id)+len(k.Owner)) }

func sequenceCharge(key string, q *idgen.Sequence) int64 {
	return namedCharge(key) + int64(openNumbers(q))*openNumberBytes
}

func poolCharge(key string, q *idgen.Pool) int64 {
	return namedCharge(key) + int64(q.Used)*workerSlotBytes
}

func (st *storedReply) charge() int64 {
	n := int64(replyBytes)
	r := &st.reply
	if r.Detail != nil {
		n += errorBytes + textCharge(len(r.Detail.Holder))
		for _, link := range r.Detail.Cycle {
			n += textCharge(len(link))
		}
	}
	if r.Seq != nil {
		n += namedCharge(r.Seq.Name)
	}
	if r.Shard != nil {
		n += textCharge(len(r.Shard.Group) + len(r.Shard.DecidedBy))
	}
	return n
}

func (rc replyCache) charge() (n int64) {
	for _, st := range rc.all() {
		n += st.charge()
	}
	return n
}

// charge counts the transitions that a snapshot stores, and the slack of their buffer. holdBytes
// covers a single transition, which may be implicit. MaxFreeTimelines bounds the timelines of free
// locks, which a namespace cannot delete.
func (t *timeline) charge() int64 {
	if t.slot != nil || t.number < 2 {
		return 0
	}
	return 3 * int64(len(t.encoded)-int(t.start))
}

// charge adds n bytes, which may be negative, to the usage of a namespace.
func (m *Machine) charge(ns string, n int64) {
	if n == 0 {
		return
	}
	sp := m.space(ns)
	sp.bytes += n
	if sp.bytes == 0 {
		m.dropIfEmpty(sp)
	}
}

// chargeRecord is like charge, for an object that outlives sessions.
func (m *Machine) chargeRecord(ns string, n int64) {
	sp := m.space(ns)
	sp.chargeRecord(n)
	m.dropIfEmpty(sp)
}

func (sp *space) chargeRecord(n int64) {
	sp.bytes += n
	sp.recordBytes += n
}

// chargeHolds charges n copies of a hold. n is 1 or -1.
func (sp *space) chargeHolds(key string, h *locks.Hold, n int64) {
	bytes := n * holdCharge(key, h)
	sp.bytes += bytes
	sp.holdBytes += bytes
	sp.valueBytes += n * int64(len(h.Value))
}

// chargeSessions charges n copies of a session, without its replies. n is 1 or -1.
func (sp *space) chargeSessions(s *session, n int) {
	bytes := int64(n) * sessionCharge(s.owner, s.metadata)
	sp.bytes += bytes
	sp.sessionBytes += bytes
	if s.cleanup {
		sp.cleanups.add(s.ttl, n)
	}
}

func (sp *space) chargeReplies(n int64) {
	sp.bytes += n
	sp.replyBytes += n
}

// countBarriersAndLatches counts n new barriers or latches with the given key. n may be negative.
func (sp *space) countBarriersAndLatches(key string, n int) {
	sp.barriersAndLatches += n
	sp.barrierLatchBytes += int64(n) * namedCharge(key)
	sp.chargeRecord(int64(n) * namedCharge(key))
}

// dropReplies removes the replies below floor from one of the session's caches.
func (s *session) dropReplies(cache *replyCache, floor uint64) {
	s.in.chargeReplies(-cache.dropBelow(floor))
}

// deleteTicket removes a ticket that neither holds nor waits.
func (m *Machine) deleteTicket(s *session, seq uint64) {
	t, ok := m.tickets.Delete(m.ticketAt(s.id, seq))
	if ok && t.ended() {
		s.in.bytes -= endedCharge(t.key, t.reason)
	}
}

// recountBytes derives the byte counters from the state.
func (m *Machine) recountBytes() {
	m.eachSpace(func(sp *space) {
		sp.bytes = 0
		sp.replyBytes = 0
		sp.sessionBytes = 0
		sp.recordBytes = 0
		sp.valueBytes = 0
		sp.holdBytes = 0
		sp.waiterBytes = 0
		sp.takeBytes = 0
		sp.barrierLatchBytes = 0
		sp.cleanups = cleanupCounts{}
		sp.earlyCancels = 0
		sp.numbers = 0
	})
	m.countBytes(m.space)
}

// countBytes scans the state, and adds the charge of every object to the counters that in returns.
func (s *state) countBytes(in func(ns string) *space) {
	add := func(key string, n int64) bool {
		if n != 0 {
			in(keyNamespace(key)).bytes += n
		}
		return true
	}
	record := func(key string, n int64) bool {
		in(keyNamespace(key)).chargeRecord(n)
		return true
	}
	waiter := func(key string, n int64) bool {
		in(keyNamespace(key)).chargeWaiters(n)
		return true
	}
	chargeBarrierOrLatch := func(key string) bool {
		in(keyNamespace(key)).barrierLatchBytes += namedCharge(key)
		return record(key, namedCharge(key))
	}
	s.sessions.Scan(func(_ uint64, ss *session) bool {
		sp := in(ss.namespace)
		sp.chargeSessions(ss, 1)
		sp.chargeReplies(ss.replies.charge() + ss.guestReplies.charge())
		return true
	})
	s.tickets.Scan(func(t *ticket) bool {
		switch {
		case t.ended():
			add(t.key, endedCharge(t.key, t.reason))
		case t.isBarrierOrLatch():
			waiter(t.key, partyCharge(t.key))
		}
		return true
	})
	s.locks.Scan("", func(l *locks.Lock) bool {
		for _, h := range l.Holds {
			in(keyNamespace(l.Key)).chargeHolds(l.Key, h, 1)
		}
		if l.Waiters > 0 {
			s.locks.Queue(l.Key, func(w *locks.Waiter) bool { return waiter(w.Key, waiterCharge(w.Key, w)) })
		}
		return true
	})
	s.timelines.all.Scan(func(key string, ref timelineRef) bool {
		return ref.stored == nil || add(key, ref.stored.charge())
	})
	s.takes.Scan(func(t *takeRecord) bool {
		in(t.namespace).bytes += takeCharge(t.sealed)
		in(t.namespace).takeBytes += takeCharge(t.sealed)
		if t.cancelsEarly() {
			in(t.namespace).earlyCancels++
		}
		return true
	})
	s.spent.Scan(func(g spentGroup) bool {
		in(g.namespace).bytes += int64(len(g.ids)) * spentBytes
		return true
	})
	s.barriers.All("", func(b *locks.Barrier) bool { return chargeBarrierOrLatch(b.Key) })
	s.latches.All("", func(l *locks.Latch) bool { return chargeBarrierOrLatch(l.Key) })
	s.seqs.Ascend("", func(key string, q idgen.Sequence) bool {
		in(keyNamespace(key)).numbers += openNumbers(&q)
		return record(key, sequenceCharge(key, &q))
	})
	s.pools.Ascend("", func(key string, q idgen.Pool) bool { return record(key, poolCharge(key, &q)) })
	s.marks.Scan(func(id string, k *Mark) bool { return record(id, markCharge(id, k)) })
	s.jobs.records.Scan(func(lock string, e encodedJob) bool { return record(lock, int64(e.size(lock))) })
	s.shards.records.Scan(func(key string, g *groupRecord) bool { return record(key, int64(g.size())) })
}
