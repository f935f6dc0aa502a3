package machine

import (
	"io"

	"github.com/coordd/coordd/internal/protocol/version"
	"github.com/coordd/coordd/pkg/idgen"
	"github.com/coordd/coordd/pkg/locks"
)

// Record kinds. A snapshot contains, in this order:
//   - one header
//   - sequences by key
//   - sessions by ID, each followed by its replies and its tickets by seq
//   - locks by key, each followed by its queue
//   - barriers, then latches, by key, each followed by its waiters
//   - timelines by key
//   - reserved or returned numbers from gapless sequences, then the history of ranges
//   - worker pools by key, each followed by its workers, then the history of worker windows
//   - takes, marks, take terms, and the table of recent takes with its nonces
//   - guest counters and guest replies
//   - spent nonces by expiry and namespace
//   - if jobs are enabled: their totals, then job records and canceled grants by key
//   - if shard records are enabled: a marker, then the groups by key
//   - quotas by namespace, then the time of their last change
//   - the cluster secret
//   - the nonce windows by namespace, then their nonces
//   - the default namespaces by user
//   - one end record
const (
	recHeader   byte = 1
	recSequence byte = 2
	recSession  byte = 3
	recReply    byte = 4
	recTicket   byte = 5
	recLock     byte = 6
	recWaiter   byte = 7
	recEnd      byte = 8
	recBarrier  byte = 9
	recParty    byte = 10 // a waiter at the preceding barrier or latch
	recLatch    byte = 11
	recTimeline byte = 12
	recOpen     byte = 13 // a reserved or returned number from a gapless sequence
	recRange    byte = 14 // a range in the allocation history

	recPool      byte = 16
	recSlot      byte = 17 // a worker of the preceding pool that has been leased
	recRectangle byte = 18 // a worker window in the allocation history

	recTake byte = 19
	recMark byte = 20

	recTakeTerms  byte = 21
	recRecent     byte = 22
	recOldNonce   byte = 23
	recYoungNonce byte = 24
	recGuests     byte = 25
	recGuestReply byte = 26
	recSlotSince  byte = 27 // used instead of recSlot if the slot's Since field is set

	recSpent byte = 28

	recJobTotals   byte = 29
	recJob         byte = 30
	recCanceledJob byte = 31

	recShardsEnabled byte = 32
	recShardGroup    byte = 33

	recQuota       byte = 34
	recQuotaChange byte = 35

	recSecret byte = 36

	recWindow      byte = 37
	recWindowNonce byte = 38

	recUserDefault byte = 39
)

// Save streams a snapshot of the view to w, buffering one block at a time. If the view came from
// Live, no entry may be applied until Save returns.
func (v *View) Save(w io.Writer) error {
	b := newBlockWriter(w, v.s.snapshotVersion())
	v.s.records(func(rec []byte) bool {
		b.record(rec)
		return b.err == nil
	})
	return b.end()
}

// snapshotVersion returns the lowest snapshot version that can represent the state.
func (s *state) snapshotVersion() uint16 {
	switch {
	case s.version >= version.V050:
		return version.Earliest(uint32(s.version)).Snapshot
	case s.quotas.records.Len() > 0:
		return 10
	case s.shards.enabled:
		return 9
	case s.jobs.enabled:
		return 8
	case s.spent.Len() > 0:
		return 7
	case s.takes.withTerms > 0 || s.recent.until != 0 || len(s.sessionsWithGuests()) > 0 || s.hasSlotSince():
		return 6
	case s.marks.Len() > 0:
		return 5
	case s.takes.Len() > 0:
		return 4
	}
	return defaultSnapshotVersion
}

// recorder passes records to f in order, until f returns false.
type recorder struct {
	f       func(rec []byte) bool
	noText  bool   // omit the error texts of cached replies
	buf     []byte // reused: a record is valid only until f returns
	n       uint64
	stopped bool
}

func (r *recorder) begin(kind byte) fields { return fields{b: append(r.buf[:0], kind)} }

// end emits a record and reports whether to continue.
func (r *recorder) end(rec fields) bool {
	if r.stopped {
		return false
	}
	r.buf = rec.b
	r.n++
	r.stopped = !r.f(rec.b)
	return !r.stopped
}

// records passes the state to f one record at a time. The encoding is canonical: equal states
// produce equal records.
func (s *state) records(f func(rec []byte) bool) { s.record(&recorder{f: f}) }

func (s *state) record(r *recorder) {
	header := r.begin(recHeader)
	s.headerFields(&header)
	r.end(header)
	s.seqs.Ascend("", func(key string, q idgen.Sequence) bool {
		rec := r.begin(recSequence)
		sequenceFields(&rec, &key, &q)
		return r.end(rec)
	})
	s.sessions.Scan(func(_ uint64, ss *session) bool { return s.sessionRecords(r, ss) })
	s.locks.Scan("", func(l *locks.Lock) bool {
		rec := r.begin(recLock)
		lockFields(&rec, l)
		r.end(rec)
		if l.Waiters > 0 {
			s.locks.Queue(l.Key, func(w *locks.Waiter) bool {
				rec, several := r.begin(recWaiter), w.Keys != nil
				waiterFields(&rec, w, &several)
				return r.end(rec)
			})
		}
		return !r.stopped
	})
	s.barrierLatchRecords(r)
	var buf timelineBuffer
	s.timelines.all.Scan(func(key string, ref timelineRef) bool {
		rec := r.begin(recTimeline)
		s.readTimeline(key, ref, &buf).write(&rec, key)
		return r.end(rec)
	})
	s.idRecords(r)
	s.workerRecords(r)
	s.takeRecords(r)
	s.markRecords(r)
	s.termsRecords(r)
	s.recentRecords(r)
	s.guestRecords(r)
	s.spentRecords(r)
	s.jobRecords(r)
	s.shardRecords(r)
	s.quotaRecords(r)
	s.secretRecord(r)
	s.windowRecords(r)
	s.defaults.records(r)
	end, n := r.begin(recEnd), r.n
	end.uint(&n)
	r.end(end)
}

func (s *state) sessionRecords(r *recorder, ss *session) bool {
	rec := r.begin(recSession)
	ss.fields(&rec)
	r.end(rec)
	for _, st := range ss.replies.all() {
		rec := r.begin(recReply)
		r.reply(&rec, st)
		r.end(rec)
	}
	ended := ss.ended.all()
	s.tickets.Ascend(&ticket{session: ss.id}, func(t *ticket) bool {
		if t.session != ss.id {
			return false
		}
		var e endedTicket
		if t.ended() {
			e, ended = ended[0], ended[1:]
		}
		rec := r.begin(recTicket)
		t.write(&rec, e)
		return r.end(rec)
	})
	return !r.stopped
}

func (s *state) barrierLatchRecords(r *recorder) {
	party := func(p *locks.Party) bool {
		rec := r.begin(recParty)
		partyFields(&rec, p)
		return r.end(rec)
	}
	s.barriers.All("", func(b *locks.Barrier) bool {
		rec := r.begin(recBarrier)
		rec.string(&b.Key)
		rec.uint(&b.Parties)
		r.end(rec)
		s.barriers.Parties(b.Key, party)
		return !r.stopped
	})
	s.latches.All("", func(l *locks.Latch) bool {
		rec := r.begin(recLatch)
		rec.string(&l.Key)
		rec.uint(&l.Count)
		rec.bool(&l.IsSet)
		r.end(rec)
		s.latches.Parties(l.Key, party)
		return !r.stopped
	})
}

// headerFields encodes or decodes the global counters.
func (s *state) headerFields(f *fields) {
	f.uint(&s.index)
	f.uint(&s.term)
	f.int(&s.now)
	f.int(&s.endedUpTo)
	f.int(&s.wall)
	f.bool(&s.serving)
	f.domain(&s.domain)
	f.uint(&s.lastSession)
	fence, arrivals := s.locks.Fence(), s.locks.Arrivals()
	f.uint(&fence)
	f.uint(&arrivals)
	atBarriers, atLatches := s.barriers.Arrivals(), s.latches.Arrivals()
	if f.has(2) {
		enum(f, &s.version)
		f.uint(&atBarriers)
		f.uint(&atLatches)
		f.uint(&s.timelines.freed)
	}
	lastID := s.seqs.LastID()
	f.uint32(&lastID)
	for _, n := range s.totals.all() {
		f.uint(n)
	}
	if f.reads {
		s.locks.SetCounters(fence, arrivals)
		s.barriers.SetArrivals(atBarriers)
		s.latches.SetArrivals(atLatches)
		s.seqs.SetLastID(lastID)
	}
	if f.has(3) {
		s.idHeaderFields(f)
	}
}

// idHeaderFields encodes or decodes the header fields for ID generation.
func (s *state) idHeaderFields(f *fields) {
	v7 := s.seqs.V7()
	renewed := s.seqs.Renewed()
	marks := s.pools.Marks()
	f.int(&v7.Next)
	f.bool(&v7.Exhausted)
	f.bool(&renewed)
	f.int(&s.v7Stamp)
	f.uint(&s.v7Term)
	f.int(&s.clock.Wall)
	f.int(&s.clock.At)
	f.int(&s.stamps.Hi)
	f.int(&s.stamps.Lead)
	f.bool(&s.stamps.Restored)
	f.uint(&marks.Leases)
	f.int(&marks.Floor)
	f.bool(&marks.Restored)
	if f.reads {
		s.seqs.SetV7(v7.Next, v7.Exhausted)
		s.seqs.SetRenewed(renewed)
		s.pools.SetMarks(marks)
	}
}

// all lists the counters in snapshot order.
func (t *totals) all() []*uint64 {
	return []*uint64{&t.grants, &t.releases, &t.expiredHolds, &t.expiredSessions, &t.timeouts, &t.forced, &t.idsAllocated,
		&t.idRanges, &t.duplicates, &t.quotaRejections, &t.sessionsOpened}
}

func (t *ticket) write(f *fields, e endedTicket) {
	name, count := t.name(), uint64(t.count)
	f.uint(&t.seq)
	f.uint(&t.hash)
	enum(f, &t.state)
	f.string(&name)
	f.uint(&t.fence)
	f.uint(&t.arrival)
	f.int(&t.until)
	f.string(&t.reason)
	f.uint(&e.bySeq)
	f.uint(&e.byEvent)
	enum(f, &t.kind)
	enum(f, &t.mode)
	f.uint(&count)
	if t.lockSet == nil {
		f.b = appendUint(f.b, 0)
		return
	}
	f.b = appendUint(f.b, uint64(len(t.lockSet.keys)))
	for i := range t.lockSet.keys {
		key, fence := t.place(i)
		f.b = appendUint(appendString(f.b, keyName(key)), fence)
	}
}

func lockFields(f *fields, l *locks.Lock) {
	f.string(&l.Key)
	f.uint(&l.Limit)
	f.b = appendUint(f.b, uint64(len(l.Holds)))
	for _, h := range l.Holds {
		holdFields(f, h)
	}
}

func (t *timeline) write(f *fields, key string) {
	freed := uint64(0)
	if t.slot != nil {
		freed = t.slot.number
	}
	n := min(t.length, Transitions)
	f.string(&key)
	f.uint(&freed)
	f.uint(&t.number)
	f.b = append(appendUint(f.b, uint64(n)), t.last(n)...)
}
