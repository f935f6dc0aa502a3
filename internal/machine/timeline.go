package machine

import (
	"encoding/binary"

	"github.com/tidwall/btree"

	"github.com/coordd/coordd/pkg/locks"
)

// timeline holds the latest transitions of one lock. Nearly every command adds a transition, so
// transitions are stored in encoded form to reduce memory use and GC load. A record is modified in
// place until the next View. Its bytes are append-only or replaced, so views never see a change.
type timeline struct {
	stamp   uint64 // Machine.stamp when this record was created
	encoded []byte // length-prefixed transitions, oldest first
	number  uint64 // number of the last transition
	slot    *freeSlot
	start   uint32 // offset in encoded of the last Transitions transitions
	length  uint8  // count of encoded transitions
	shared  bool   // the array may be shared with an older record in a view
}

// firstTimeline is a new timeline with inline space for two transitions, because many locks are
// granted and released once.
type firstTimeline struct {
	timeline
	inline [120]byte
}

// timelineRef refers to the timeline of a lock. Many locks are granted once and then held. Such a
// timeline is implicit: the hold and its session have all fields of the transition but the log
// index. The timeline must therefore be stored before the hold ends or gets a new fencing token.
type timelineRef struct {
	stored  *timeline // nil if the timeline is implicit
	granted uint64    // implicit: log index of the grant
}

// timelineBuffer is reusable memory for implicit timelines.
type timelineBuffer struct {
	timeline   timeline
	transition []byte
}

// readTimeline returns the timeline that ref refers to. An implicit timeline is built in buf.
func (s *state) readTimeline(key string, ref timelineRef, buf *timelineBuffer) *timeline {
	if ref.stored != nil {
		return ref.stored
	}
	buf.timeline = timeline{encoded: buf.timeline.encoded[:0]}
	buf.transition = s.addGrant(&buf.timeline, key, ref.granted, buf.transition)
	return &buf.timeline
}

// addGrant appends the transition that granted a lock's first hold. It returns buf for reuse.
func (s *state) addGrant(t *timeline, key string, index uint64, buf []byte) []byte {
	h, _ := s.locks.FirstHold(key)
	k := holdTransition(TransitionGranted, s.owner(h.Session), &h, "")
	k.At = h.Since
	k.Index = index
	return t.add(&k, buf)
}

// longTimeline is the length at which a timeline is truncated to Transitions. The slack amortizes
// the cost of copying.
const longTimeline = 2 * Transitions

// add appends a transition. It returns buf for reuse.
func (t *timeline) add(k *Transition, buf []byte) []byte {
	if t.length == longTimeline {
		last, to := t.last(Transitions-1), t.encoded[:0]
		if t.shared {
			to = make([]byte, 0, cap(t.encoded))
			t.shared = false
		}
		t.encoded = append(to, last...)
		t.length = Transitions - 1
		t.start = 0
	}
	if t.length >= Transitions {
		size, prefix := binary.Uvarint(t.encoded[t.start:])
		t.start += uint32(prefix) + uint32(size)
	}
	f := fields{b: buf[:0]}
	k.fields(&f)
	t.encoded = append(appendUint(t.encoded, uint64(len(f.b))), f.b...)
	t.length++
	t.number++
	return f.b
}

// last returns the bytes of the last n transitions.
func (t *timeline) last(n uint8) []byte {
	r := reader{data: t.encoded}
	for range t.length - min(n, t.length) {
		r.next(r.uint())
	}
	return r.data
}

// lastIndex returns the log index of the last transition.
func (t *timeline) lastIndex() uint64 {
	f := fields{reads: true, r: reader{data: t.last(1), noText: true}}
	f.r.uint() // length prefix
	var k Transition
	k.fields(&f)
	return k.Index
}

// transitions decodes up to Transitions of the latest transitions, oldest first.
func (t *timeline) transitions() []Transition {
	n := min(t.length, Transitions)
	f := fields{reads: true, r: reader{data: t.last(n)}}
	ts := make([]Transition, n)
	for i := range ts {
		f.r.uint() // length prefix
		ts[i].fields(&f)
		ts[i].Number = t.number - uint64(len(ts)-1-i)
	}
	return ts
}

// freeSlot is the position of a free lock's timeline in the eviction order. Views may read only
// number; the other fields belong to the machine.
type freeSlot struct {
	stamp      uint64 // Machine.stamp when number was assigned
	number     uint64 // incremented whenever any lock becomes free
	key        string
	prev, next *freeSlot

	share                    *freeShare
	prevInShare, nextInShare *freeSlot
}

// timelines holds the timeline of every lock that is held or has waiters, and of recently freed
// locks.
type timelines struct {
	all   *btree.Map[string, timelineRef]
	freed uint64 // the last freeSlot number assigned
	// evicted is the highest log index in any evicted timeline. Snapshots do not store it, so it
	// may differ between members, and no command may depend on it.
	evicted uint64
}

func newTimelines() timelines { return timelines{all: btree.NewMap[string, timelineRef](0)} }

func (t *timelines) copied() timelines {
	return timelines{all: t.all.Copy(), freed: t.freed, evicted: t.evicted}
}

// EvictedIndex returns an upper bound on the log indexes of transitions in evicted timelines. It
// returns 0 if no timeline was ever evicted.
func (v *View) EvictedIndex() uint64 { return v.s.timelines.evicted }

// EstimateEvictions sets EvictedIndex for a machine that was restored from a snapshot.
func (m *Machine) EstimateEvictions() {
	switch {
	case m.timelines.all.Len() < MaxFreeTimelines: // below the limit, so nothing was evicted
	case m.freeTimelines.first == nil, !m.evictsInOrder():
		m.timelines.evicted = m.index
	default: // timelines are evicted in the order of their last transitions
		oldest, _ := m.timelines.all.Get(m.freeTimelines.first.key)
		m.timelines.evicted = oldest.stored.lastIndex()
	}
}

// freeList lists the free locks that have a timeline, longest free first. It is derived from the
// timelines.
type freeList struct {
	first, last *freeSlot
	n           int
	shares      freeShares
}

func (l *freeList) add(s *freeSlot) {
	s.prev = l.last
	if l.last == nil {
		l.first = s
	} else {
		l.last.next = s
	}
	l.last = s
	l.n++
	l.shares.add(s)
}

func (l *freeList) remove(s *freeSlot) {
	if s.prev == nil {
		l.first = s.next
	} else {
		s.prev.next = s.next
	}
	if s.next == nil {
		l.last = s.prev
	} else {
		s.next.prev = s.prev
	}
	s.prev = nil
	s.next = nil
	l.n--
	l.shares.remove(s)
}

// recordTransition appends a transition to its lock's timeline and reports it to watchers. It sets
// the transition's time, index and number. Nothing is recorded for version 1 entries, because
// version 1 members do not keep timelines and all members must have the same state.
func (m *Machine) recordTransition(key string, k Transition, value []byte) {
	k.At = m.now
	k.Index = m.index
	if m.version >= 2 {
		k.Number = m.extendTimeline(key, &k)
	}
	ns := keyNamespace(key)
	m.changes = append(m.changes, Change{
		Namespace:  ns,
		Name:       key[len(ns)+1:],
		Ordinal:    uint32(len(m.changes) + 1),
		Transition: k,
		Value:      value,
	})
}

// extendTimeline appends a transition to its lock's timeline and returns the transition's number.
func (m *Machine) extendTimeline(key string, k *Transition) uint64 {
	ref, ok := m.findTimeline(key)
	// Only an exclusive lock from a version 1 entry is held without a timeline, so this hold is the
	// lock's first.
	if !ok && k.Kind == TransitionGranted {
		m.timelines.all.Set(key, timelineRef{granted: k.Index})
		return 1
	}
	t := m.editTimeline(key, ref)
	charged := t.charge()
	if t.slot != nil {
		m.dropSlot(t)
	}
	m.transitionBuf = t.add(k, m.transitionBuf)
	m.charge(keyNamespace(key), t.charge()-charged)
	return t.number
}

// storeTimeline stores a lock's timeline if it is implicit.
func (m *Machine) storeTimeline(key string) {
	if ref, ok := m.findTimeline(key); ok {
		m.editTimeline(key, ref)
	}
}

// dropSlot removes a lock that is no longer free from the free list. The slot is reused unless a
// view may reference it.
func (m *Machine) dropSlot(t *timeline) {
	m.freeTimelines.remove(t.slot)
	if t.slot.stamp == m.stamp {
		m.spareSlot = t.slot
	}
	t.slot = nil
}

// findTimeline returns a reference to a lock's timeline, or the zero value and false.
func (m *Machine) findTimeline(key string) (timelineRef, bool) {
	if m.lastTimeline != nil && m.lastTimelineKey == key {
		return timelineRef{stored: m.lastTimeline}, true
	}
	return m.timelines.all.Get(key)
}

// editTimeline returns a stored timeline for the result of findTimeline. The timeline may be
// modified in place until the next View.
func (m *Machine) editTimeline(key string, ref timelineRef) *timeline {
	t := ref.stored
	if t == nil || t.stamp != m.stamp {
		t = m.copyTimeline(key, ref)
		t.stamp = m.stamp
		m.timelines.all.Set(key, timelineRef{stored: t})
	}
	m.lastTimeline = t
	m.lastTimelineKey = key
	return t
}

// copyTimeline returns a new record with the transitions that ref refers to, if any.
func (m *Machine) copyTimeline(key string, ref timelineRef) *timeline {
	if ref.stored != nil {
		next := *ref.stored
		next.shared = true
		return &next
	}
	first := &firstTimeline{}
	first.encoded = first.inline[:0]
	if ref.granted != 0 {
		m.transitionBuf = m.addGrant(&first.timeline, key, ref.granted, m.transitionBuf)
	}
	return &first.timeline
}

// freed must be called when a lock becomes free, after its last transition is recorded. If too many
// free locks have timelines, it evicts one; see nextEviction.
func (m *Machine) freed(key string) {
	if m.version < 2 {
		return
	}
	ref, _ := m.findTimeline(key)
	t := m.editTimeline(key, ref)
	if t.slot != nil {
		return
	}
	m.charge(keyNamespace(key), -t.charge())
	m.timelines.freed++
	t.slot = m.spareSlot
	if t.slot == nil {
		t.slot = &freeSlot{}
	}
	m.spareSlot = nil
	*t.slot = freeSlot{stamp: m.stamp, number: m.timelines.freed, key: key}
	m.freeTimelines.add(t.slot)
	if m.freeTimelines.n > MaxFreeTimelines {
		oldest := m.nextEviction()
		m.freeTimelines.remove(oldest)
		m.freeTimelines.shares.dropIfEmpty(oldest.share)
		evicted, _ := m.timelines.all.Delete(oldest.key)
		m.timelines.evicted = max(m.timelines.evicted, evicted.stored.lastIndex())
	}
}

// holdTransition builds a transition for a holder.
func holdTransition(kind TransitionKind, owner string, h *locks.Hold, reason string) Transition {
	return Transition{
		Kind:    kind,
		Mode:    h.Mode,
		Count:   h.Permits,
		Session: h.Session,
		Owner:   owner,
		Ticket:  h.Ticket,
		Fence:   h.Fence,
		Until:   h.Until,
		Reason:  reason,
	}
}

// ticketTransition builds a transition for a queued ticket.
func ticketTransition(kind TransitionKind, s *session, t *ticket, reason string) Transition {
	return Transition{
		Kind:    kind,
		Mode:    t.mode,
		Count:   uint64(t.count),
		Session: s.id,
		Owner:   s.owner,
		Ticket:  t.seq,
		Reason:  reason,
	}
}
