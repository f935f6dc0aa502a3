package machine

import (
	"github.com/tidwall/btree"

	"github.com/coordd/coordd/pkg/locks"
)

// timeline are the last transitions of one lock. There is one for each lock that is held, and a lock changes with nearly
// every command: so they are kept as bytes, which cost little memory and nothing to the garbage collector. A record
// is changed in place until the next View, and its bytes only ever grow behind what a view sees, or are replaced.
type timeline struct {
	stamp   uint64 // Machine.stamp when this record was made
	encoded []byte // the transitions, oldest first, each behind its length
	number  uint64 // of the last one
	slot    *freeSlot
	length  uint8 // how many there are
	shared  bool  // an older record, which a view may have, may have the same array
}

// firstTimeline is a new timeline with room for its first transition: many locks are granted once and held.
type firstTimeline struct {
	timeline
	room [56]byte
}

// longTimeline is how long a timeline gets before it is cut to Transitions: to cut it means to copy it, which is done
// once in a while only.
const longTimeline = 2 * Transitions

// add puts a transition behind the others. It returns the buffer, which is used again.
func (t *timeline) add(k *Transition, buf []byte) []byte {
	if t.length == longTimeline {
		last, to := t.last(Transitions-1), t.encoded[:0]
		if t.shared {
			to, t.shared = make([]byte, 0, cap(t.encoded)), false
		}
		t.encoded, t.length = append(to, last...), Transitions-1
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
	f.r.uint() // its length
	var k Transition
	k.fields(&f)
	return k.Index
}

// transitions returns the last ones, at most Transitions, oldest first.
func (t *timeline) transitions() []Transition {
	n := min(t.length, Transitions)
	f := fields{reads: true, r: reader{data: t.last(n)}}
	ts := make([]Transition, n)
	for i := range ts {
		f.r.uint() // its length
		ts[i].fields(&f)
		ts[i].Number = t.number - uint64(len(ts)-1-i)
	}
	return ts
}

// freeSlot is the place of a free lock's timeline in the order in which they are forgotten. Only number is read
// through views; the rest belongs to the machine.
type freeSlot struct {
	stamp      uint64 // Machine.stamp when number was given
	number     uint64 // counts how often any lock became free
	key        string
	prev, next *freeSlot
}

// timelines are those of each lock that is held or waited for, and of some that are free.
type timelines struct {
	all   *btree.Map[string, *timeline]
	freed uint64 // the last number of a freeSlot
	// evicted bounds the log indexes in the timelines that were evicted. Snapshots do not store it,
	// so it may differ between members, and no command may depend on it.
	evicted uint64
}

func newTimelines() timelines { return timelines{all: btree.NewMap[string, *timeline](0)} }

func (t *timelines) copied() timelines {
	return timelines{all: t.all.Copy(), freed: t.freed, evicted: t.evicted}
}

// EvictedIndex returns a log index after which no transition was evicted with its lock's timeline.
// It is 0 if no timeline was ever evicted.
func (v *View) EvictedIndex() uint64 { return v.s.timelines.evicted }

// EstimateEvictions sets EvictedIndex for a machine that was restored from a snapshot.
func (m *Machine) EstimateEvictions() {
	switch {
	case m.timelines.all.Len() < MaxFreeTimelines: // an eviction leaves at least that many
	case m.unheld.first == nil:
		m.timelines.evicted = m.index
	default: // timelines are evicted in the order of their last transitions
		oldest, _ := m.timelines.all.Get(m.unheld.first.key)
		m.timelines.evicted = oldest.lastIndex()
	}
}

// freeList are the free locks that have a timeline, first the one that has been free for the longest time. It is made
// from the timelines.
type freeList struct {
	first, last *freeSlot
	n           int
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
	s.prev, s.next = nil, nil
	l.n--
}

// recordTransition puts a transition into the timeline of its lock, and tells it to those who watch. The caller has filled in what
// happened; when, and the transition's number are set here. Entries of version 1 leave no timelines: members that
// knew only those had none, and all members have to have the same.
func (m *Machine) recordTransition(key string, k Transition, value []byte) {
	k.At, k.Index = m.now, m.index
	if m.version >= 2 {
		t := m.timelineOf(key)
		if t.slot != nil {
			m.dropSlot(t)
		}
		m.transitionBuf = t.add(&k, m.transitionBuf)
		k.Number = t.number
	}
	ns := keyNamespace(key)
	m.changes = append(m.changes, Change{Namespace: ns, Name: key[len(ns)+1:], Ordinal: uint32(len(m.changes) + 1), Transition: k, Value: value})
}

// dropSlot takes a lock that is free no more out of the order of those that are. A slot that no view can have seen is used
// again.
func (m *Machine) dropSlot(t *timeline) {
	m.unheld.remove(t.slot)
	if t.slot.stamp == m.stamp {
		m.spareSlot = t.slot
	}
	t.slot = nil
}

// timelineOf returns the record of a lock that may be changed in place until the next View.
func (m *Machine) timelineOf(key string) *timeline {
	if m.lastTimeline != nil && m.lastTimelineKey == key {
		return m.lastTimeline
	}
	t, ok := m.timelines.all.Get(key)
	if !ok || t.stamp != m.stamp {
		var next *timeline
		if ok {
			next = new(timeline)
			*next = *t
			next.shared = true
		} else {
			first := &firstTimeline{}
			next = &first.timeline
			next.encoded = first.room[:0]
		}
		next.stamp = m.stamp
		m.timelines.all.Set(key, next)
		t = next
	}
	m.lastTimeline, m.lastTimelineKey = t, key
	return t
}

// freed is called when a lock has become free, after its last transition was noted. It forgets the timeline of
// the lock that has been free for the longest time, if there are too many.
func (m *Machine) freed(key string) {
	if m.version < 2 {
		return
	}
	t := m.timelineOf(key)
	if t.slot != nil {
		return
	}
	m.timelines.freed++
	if t.slot = m.spareSlot; t.slot == nil {
		t.slot = &freeSlot{}
	}
	m.spareSlot = nil
	*t.slot = freeSlot{stamp: m.stamp, number: m.timelines.freed, key: key}
	m.unheld.add(t.slot)
	if m.unheld.n > MaxFreeTimelines {
		oldest := m.unheld.first
		m.unheld.remove(oldest)
		evicted, _ := m.timelines.all.Delete(oldest.key)
		m.timelines.evicted = max(m.timelines.evicted, evicted.lastIndex())
	}
}

// ofHold is a transition of a hold.
func ofHold(kind TransitionKind, owner string, h *locks.Hold, reason string) Transition {
	return Transition{Kind: kind, Mode: h.Mode, Count: h.Permits, Session: h.Session, Owner: owner, Ticket: h.Ticket, Fence: h.Fence,
		Until: h.Until, Reason: reason}
}

// ofTicket is a transition of a ticket that waits.
func ofTicket(kind TransitionKind, s *session, t *ticket, reason string) Transition {
	return Transition{Kind: kind, Mode: t.mode, Count: uint64(t.count), Session: s.id, Owner: s.owner, Ticket: t.seq, Reason: reason}
}
