package machine

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"slices"

	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/pkg/idgen"
	"github.com/coordd/coordd/pkg/locks"
)

// Restore reads a snapshot and returns the machine that it represents. It does not read past the
// end of the snapshot. It returns ErrSnapshot for any data that Save could not have written from a
// consistent machine.
func Restore(r io.Reader) (*Machine, error) {
	l := &loader{m: New()}
	version, err := readRecords(r, l.record)
	if err != nil {
		return nil, err
	}
	// No checksum covers the version, and one flipped bit turns the usual version into 7.
	if version == 7 && l.m.spent.Len() == 0 {
		return nil, fmt.Errorf("%w: version 7 without spent nonces", ErrSnapshot)
	}
	if version == 8 && !l.m.jobs.enabled {
		return nil, fmt.Errorf("%w: version 8 without job totals", ErrSnapshot)
	}
	if version == 9 && !l.m.shards.enabled {
		return nil, fmt.Errorf("%w: version 9 without the marker of shard records", ErrSnapshot)
	}
	if version == 10 && l.m.quotas.records.Len() == 0 {
		return nil, fmt.Errorf("%w: version 10 without quotas", ErrSnapshot)
	}
	if err := l.m.checkFinished(version); err != nil {
		return nil, err
	}
	l.m.resolveQuotas()
	l.m.recountBytes()
	if err := l.free(); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrSnapshot, err)
	}
	if err := l.m.check(); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrSnapshot, err)
	}
	return l.m, nil
}

// loader restores records into a new machine.
type loader struct {
	m        *Machine
	session  *session // session to which the following replies and tickets belong
	lock     string   // key of the lock, barrier or latch to which the following waiters belong
	isLatch  bool
	slots    []*freeSlot // slots of free locks, ordered by key
	open     string      // key of the sequence that contains the last reserved or returned number
	termsOf  *takeRecord // ID of the acquire record whose terms were restored last
	one      [1]locks.Hold
	implicit timelineBuffer

	host, replyHost uint64 // the sessions of the last guest counter and the last guest reply
	canceledJob     string // lock key of the last canceled grant
}

// lastKinds has the highest record kind of each snapshot version that added a kind.
var lastKinds = [...]byte{
	1: recEnd, 2: recTimeline, 3: recRectangle, 4: recTake, 5: recMark, 6: recSlotSince, 7: recSpent, 8: recCanceledJob,
	9: recShardGroup, 10: recQuotaChange, 11: recWindowNonce, 12: recUserDefault,
}

// lastKind returns the highest record kind of a snapshot version.
func lastKind(version byte) byte { return slices.Max(lastKinds[:min(int(version)+1, len(lastKinds))]) }

// readRecords calls decode for each record of a snapshot except the end record, and returns the
// snapshot's version. decode must consume the record.
func readRecords(r io.Reader, decode func(kind byte, f *fields) error) (version byte, err error) {
	blocks, err := newBlockReader(r)
	if err != nil {
		return 0, err
	}
	s := &recordScanner{version: blocks.version, decode: decode}
	for {
		data, err := blocks.next()
		if err != nil {
			return 0, err
		}
		if len(data) == 0 {
			break
		}
		if err := s.block(data); err != nil {
			return 0, fmt.Errorf("%w: record %d: %w", ErrSnapshot, s.records, err)
		}
	}
	if s.last != recEnd {
		return 0, fmt.Errorf("%w: missing end record", ErrSnapshot)
	}
	return s.version, nil
}

// recordScanner checks the order and the number of records.
type recordScanner struct {
	version byte // snapshot version
	decode  func(kind byte, f *fields) error
	records uint64
	last    byte // kind of the last record
}

func (s *recordScanner) block(data []byte) error {
	f := &fields{reads: true, r: reader{data: data, version: s.version}}
	r := &f.r
	highest := lastKind(s.version)
	for len(r.data) > 0 && r.err == nil {
		kind := r.byte()
		place := kind
		if kind == recSlotSince {
			place = recSlot
		}
		if kind > highest || !mayFollow(s.last, place) {
			return fmt.Errorf("%w: unexpected record kind %d after kind %d", errWire, kind, s.last)
		}
		s.last = place
		if kind == recEnd {
			if n := r.uint(); r.err == nil && n != s.records {
				r.fail(fmt.Sprintf("end record counts %d records, but %d were read", n, s.records))
			}
			continue
		}
		if err := s.decode(kind, f); err != nil {
			return err
		}
		s.records++
	}
	return r.err
}

// mayFollow reports whether a record of the given kind may follow last, which is 0 at the start.
func mayFollow(last, kind byte) bool {
	switch {
	case last == 0 || kind == recHeader:
		return last == 0 && kind == recHeader
	case last == recEnd:
		return false
	case kind == recEnd:
		return true
	case kind == recParty:
		return last == recBarrier || last == recLatch || last == recParty
	case kind == recSlot:
		return last == recPool || last == recSlot
	case last == recSlot:
		return kind >= recPool
	case last == recReply || last == recTicket:
		return kind == recSession || kind >= last
	case last == recWaiter:
		return kind >= recLock
	case last == recParty:
		return kind == recBarrier || kind > recParty
	}
	return kind >= last
}

func (l *loader) record(kind byte, f *fields) error {
	m, r := l.m, &f.r
	switch kind {
	case recHeader:
		m.headerFields(f)
	case recSequence:
		var key string
		var q idgen.Sequence
		sequenceFields(f, &key, &q)
		r.key(key)
		if r.err == nil {
			m.space(keyNamespace(key)).seqs++
			return m.seqs.Put(key, q)
		}
	case recSession:
		s := &session{stamp: 1}
		s.fields(f)
		if last, _, ok := m.sessions.Max(); r.err == nil && ok && last >= s.id {
			r.fail("sessions are out of order")
		}
		if r.err == nil {
			l.session = s
			m.addSession(s)
		}
	case recReply:
		st := &storedReply{}
		st.fields(f)
		if r.err == nil && (l.session == nil || l.session.replies.place(st.seq) != l.session.replies.len()) {
			r.fail("replies are out of order")
		}
		if r.err == nil {
			l.session.replies.add(st)
		}
	case recTicket:
		l.ticket(r)
	case recLock:
		return l.putLock(f)
	case recWaiter:
		return l.putWaiter(f)
	case recBarrier:
		key, parties := r.string(), r.uint()
		r.key(key)
		if r.err == nil {
			l.lock = key
			l.isLatch = false
			m.space(keyNamespace(key)).barriersAndLatches++
			return m.barriers.PutBarrier(key, parties)
		}
	case recLatch:
		key := r.string()
		count := r.uint()
		isSet := r.bool()
		r.key(key)
		if r.err == nil {
			l.lock = key
			l.isLatch = true
			m.space(keyNamespace(key)).barriersAndLatches++
			return m.latches.PutLatch(key, count, isSet)
		}
	case recParty:
		p := &locks.Party{Key: l.lock}
		partyFields(f, p)
		switch {
		case r.err != nil:
		case l.isLatch:
			return m.latches.PutParty(p)
		default:
			return m.barriers.PutParty(p)
		}
	case recTimeline:
		l.timeline(r)
	case recOpen:
		return l.putOpen(f)
	case recRange:
		var o Origin
		o.rangeFields(f)
		switch {
		case r.err == nil && (o.Purpose > ForUUID7s || o.Count < 1 || o.Step == 0):
			r.fail("invalid range in the allocation history")
		case r.err == nil && m.ranges.Len() == historyRanges:
			r.fail("too many ranges in the allocation history")
		default:
			m.addOrigin(&m.ranges, &m.rangeUsage, &o)
		}
	case recPool, recSlot, recSlotSince, recRectangle:
		return l.workers(kind, f)
	case recTake:
		return l.putTakeRecord(f)
	case recMark:
		return l.putMark(f)
	case recTakeTerms:
		l.putTerms(f)
	case recRecent, recOldNonce, recYoungNonce:
		l.putRecent(kind, f)
	case recGuests, recGuestReply:
		l.putGuests(kind, f)
	case recSpent:
		l.putSpent(r)
	case recJobTotals:
		l.putJobTotals(f)
	case recJob:
		l.putJob(f)
	case recCanceledJob:
		l.putCanceledJob(r)
	case recShardsEnabled:
		l.enableShards(r)
	case recShardGroup:
		l.putShardGroup(f)
	case recQuota:
		l.putQuota(f)
	case recQuotaChange:
		l.putQuotaChange(r)
	case recSecret:
		l.putSecret(f)
	case recWindow:
		l.putWindow(f)
	case recWindowNonce:
		l.putWindowNonce(f)
	case recUserDefault:
		m.defaults.load(f)
	default:
		r.fail(fmt.Sprintf("unknown record kind %d", kind))
	}
	return r.err
}

// ticketHead decodes a ticket up to its lock set, which has n entries.
func (r *reader) ticketHead() (t *ticket, name string, e endedTicket, n uint64) {
	t = &ticket{seq: r.uint(), hash: r.uint(), state: TicketState(r.byte())}
	name = r.string()
	t.fence = r.uint()
	t.arrival = r.uint()
	t.until = r.int()
	t.reason = r.string()
	e = endedTicket{t.seq, r.uint(), r.uint()}
	t.mode = Exclusive
	t.count = 1
	if r.version >= 2 {
		t.kind = ticketKind(r.byte())
		t.mode = Mode(r.byte())
		t.count = r.uint32()
		n = r.count()
	}
	return t, name, e, n
}

func (l *loader) ticket(r *reader) {
	t, name, e, n := r.ticketHead()
	s := l.session
	switch {
	case r.err != nil:
		return
	case s == nil:
		r.fail("ticket has no session")
		return
	case t.state < TicketQueued || t.state > TicketTimedOut:
		r.fail(fmt.Sprintf("invalid ticket state %d", t.state))
		return
	}
	if n > 0 {
		t.lockSet = &lockSet{}
		for range n {
			t.lockSet.keys = append(t.lockSet.keys, keyOf(s.namespace, r.string()))
			t.lockSet.fences = append(t.lockSet.fences, r.uint())
		}
		if t.state == TicketQueued {
			t.lockSet.fences = nil
		}
	}
	t.session = s.id
	t.key = keyOf(s.namespace, name)
	if last, ok := l.m.tickets.Max(); ok && !ticketOrder(last, t) {
		r.fail("tickets are out of order")
		return
	}
	l.m.tickets.Load(t)
	if t.ended() {
		s.addEnded(e)
		return
	}
	if e.bySeq != 0 || e.byEvent != 0 {
		r.fail("live ticket has an end marker")
	}
	if t.state != TicketQueued {
		s.holds += t.places() // the namespace's count is restored with the locks
		for i := range t.places() {
			_, fence := t.place(i)
			s.fences.Add(fence)
		}
		return
	}
	s.addWaits(t.places())
	if t.until != locks.Forever {
		l.m.due.Set(due{at: t.until, kind: dueWait, a: t.session, b: t.seq})
	}
}

func (l *loader) putLock(f *fields) error {
	r := &f.r
	m := l.m
	l.lock = r.string()
	r.key(l.lock)
	limit := uint64(0)
	if r.version >= 2 {
		limit = r.uint()
	}
	holds := f.holds(l.one[:])
	if r.err != nil {
		return r.err
	}
	if len(holds) > 0 {
		l.lock = l.sharedKey(l.lock, &holds[0])
		if holds[0].Live() {
			m.startAttempt(l.lock, &holds[0])
		}
	}
	for i := range holds {
		h := &holds[i]
		if h.Live() {
			m.scheduleHoldEnd(l.lock, h)
			m.addMember(l.lock, h)
		} else {
			m.due.Set(due{at: h.DelayedUntil, kind: dueDelay, a: h.Fence, key: l.lock})
		}
	}
	m.space(keyNamespace(l.lock)).holds += len(holds)
	return m.locks.PutLock(l.lock, limit, holds)
}

func (l *loader) putWaiter(f *fields) error {
	r := &f.r
	w, several := &locks.Waiter{Key: l.lock, Mode: Exclusive, Permits: 1}, false
	waiterFields(f, w, &several)
	if several {
		t, ok := l.m.ticket(w.Session, w.Ticket)
		if !ok || t.lockSet == nil || t.state != TicketQueued {
			r.fail("multi-lock waiter has no matching queued ticket")
			return r.err
		}
		w.Keys = t.lockSet.keys
	}
	if r.err != nil {
		return r.err
	}
	return l.m.locks.PutWaiter(w)
}

func (l *loader) timeline(r *reader) {
	key := r.string()
	freed := r.uint()
	last := r.uint()
	r.key(key)
	n := r.count()
	if r.err == nil && (n == 0 || n > Transitions || n > last || n < min(last, Transitions)) {
		r.fail(fmt.Sprintf("invalid timeline length %d for %d transitions", n, last))
	}
	if before, _, ok := l.m.timelines.all.Max(); ok && before >= key {
		r.fail("timelines are out of order")
	}
	if r.err != nil {
		return
	}
	before := r.data
	var k Transition
	for range n {
		body := r.next(r.uint())
		one := fields{reads: true, r: reader{data: body, noText: true}}
		k.fields(&one)
		if one.r.done() != nil {
			r.fail("invalid transition")
		}
	}
	if r.err != nil {
		return
	}
	encoded := before[:len(before)-len(r.data)]
	h, held := l.m.locks.FirstHold(key)
	if held {
		key = l.sharedKey(key, &h)
	}
	ref := timelineRef{granted: k.Index}
	mayBeImplicit := held && h.Live() && freed == 0 && k.Index != 0
	if mayBeImplicit && bytes.Equal(encoded, l.m.readTimeline(key, ref, &l.implicit).encoded) {
		l.m.timelines.all.Load(key, ref)
		return
	}
	t := &timeline{stamp: l.m.stamp, encoded: bytes.Clone(encoded), number: last, length: uint8(n)}
	if freed > 0 {
		t.slot = &freeSlot{number: freed, key: key}
		l.slots = append(l.slots, t.slot)
	}
	l.m.timelines.all.Load(key, timelineRef{stored: t})
}

// sharedKey returns the copy of key that the ticket of a hold has, if any, so that the tables share
// one string as they do after an acquire.
func (l *loader) sharedKey(key string, h *locks.Hold) string {
	if t, ok := l.m.ticket(h.Session, h.Ticket); ok && t.key == key {
		return t.key
	}
	return key
}

// free rebuilds the eviction order of the free locks that have a timeline.
func (l *loader) free() error {
	slices.SortFunc(l.slots, func(a, b *freeSlot) int { return cmp.Compare(a.number, b.number) })
	last := uint64(0)
	for _, s := range l.slots {
		if s.number == last {
			return fmt.Errorf("%w: two free locks have the same number %d", errWire, last)
		}
		last = s.number
		l.m.freeTimelines.add(s)
	}
	return nil
}

func (r *reader) uint32() uint32 {
	v := r.uint()
	if v > 1<<32-1 {
		r.fail("integer exceeds 32 bits")
	}
	return uint32(v)
}

// key checks that key has a valid namespace and name.
func (r *reader) key(key string) {
	if r.err == nil && (subjects.CheckNamespace(keyNamespace(key)) != nil || subjects.CheckName(keyName(key)) != nil) {
		r.fail("invalid key")
	}
}

func (r *reader) digest() (d digest) {
	copy(d[:], r.next(uint64(len(d))))
	return d
}

// holds decodes a lock's holds. For a single hold it uses the provided buffer, which is safe to
// reuse because PutLock copies it.
func (f *fields) holds(one []locks.Hold) []locks.Hold {
	r := &f.r
	const minHoldBytes = 6
	n := r.uint()
	if n > uint64(len(r.data)/minHoldBytes) {
		r.fail("length exceeds the remaining data")
		return nil
	}
	hs := one
	if n != 1 {
		hs = make([]locks.Hold, n)
	}
	for i := range hs {
		hs[i] = locks.Hold{Mode: Exclusive, Permits: 1, Entries: 1}
		holdFields(f, &hs[i])
	}
	return hs
}
