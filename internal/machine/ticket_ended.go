package machine

import (
	"cmp"
	"math"
	"slices"
	"sort"

	"github.com/tidwall/btree"
)

// endedTicket records when an ended ticket counts as acknowledged: once the ack exceeds bySeq, or
// once events_seen reaches byEvent, whichever is set.
type endedTicket struct{ seq, bySeq, byEvent uint64 }

// endedTickets holds the ended tickets of a session. Every request checks them, so a long list
// becomes a tree until it is empty again.
type endedTickets struct {
	list []endedTicket // ordered by seq; append-only or replaced, so views share it
	tree *endedTree    // if not nil, the list is empty
}

type endedTree struct {
	bySeq *btree.Map[uint64, endedTicket]
	// pending has the conditions that forgetEnded has not seen fulfilled. Views do not read it.
	pending *btree.BTreeG[ackCondition]
}

// ackCounter names a counter of a session that never decreases.
type ackCounter uint8

const (
	ownerFloor ackCounter = iota
	guestFloor
	eventsSeen
)

// ackCondition is fulfilled once a counter exceeds a value. An ended ticket has two.
type ackCondition struct {
	counter    ackCounter
	value, seq uint64
}

func ackOrder(a, b ackCondition) bool {
	return cmp.Or(cmp.Compare(a.counter, b.counter), cmp.Compare(a.value, b.value), cmp.Compare(a.seq, b.seq)) < 0
}

func (s *session) conditionsOf(e endedTicket) [2]ackCondition {
	stale := func(seq uint64) ackCondition {
		if s.isGuest(seq) {
			return ackCondition{guestFloor, seq, e.seq}
		}
		return ackCondition{ownerFloor, seq, e.seq}
	}
	if e.bySeq != 0 {
		return [2]ackCondition{stale(e.seq), stale(e.bySeq)}
	}
	return [2]ackCondition{stale(e.seq), {eventsSeen, e.byEvent - 1, e.seq}}
}

// copied returns a set whose changes do not affect x, which must not change afterwards.
func (x endedTickets) copied() endedTickets {
	if x.tree != nil {
		x.tree = &endedTree{bySeq: x.tree.bySeq.Copy(), pending: x.tree.pending}
	}
	return x
}

func (x endedTickets) len() int {
	if x.tree != nil {
		return x.tree.bySeq.Len()
	}
	return len(x.list)
}

// all returns the tickets, ordered by seq.
func (x endedTickets) all() []endedTicket {
	if x.tree != nil {
		return x.tree.bySeq.Values()
	}
	return x.list
}

// addEnded adds an ended ticket. The record must be writable (see edit).
func (s *session) addEnded(e endedTicket) {
	list := s.ended.list
	switch n := len(list); {
	case s.ended.tree != nil:
		s.ended.tree.bySeq.Set(e.seq, e)
		for _, c := range s.conditionsOf(e) {
			s.ended.tree.pending.Set(c)
		}
	case n == 0 || list[n-1].seq < e.seq:
		s.ended.list = append(list, e)
	default:
		i := sort.Search(n, func(i int) bool { return list[i].seq >= e.seq })
		s.ended.list = append(append(append(make([]endedTicket, 0, n+1), list[:i]...), e), list[i:]...)
	}
}

// acknowledged reports whether the client knows that a ticket has ended, and cannot resend its request.
func (s *session) acknowledged(e endedTicket) bool {
	return s.stale(e.seq) && (e.bySeq != 0 && s.stale(e.bySeq) || e.byEvent != 0 && e.byEvent <= s.eventsSeen)
}

// forgetEnded drops acknowledged ended tickets. If more than MaxEndedTickets remain, it also drops
// the tickets with the lowest seqs. It never drops a ticket at or above the floor, because that
// request could then be executed again.
func (m *Machine) forgetEnded(s *session) {
	if list := s.ended.list; len(list) > shortList {
		s.ended = endedTickets{tree: &endedTree{
			bySeq:   btree.NewMap[uint64, endedTicket](0),
			pending: btree.NewBTreeGOptions(ackOrder, btree.Options{NoLocks: true}),
		}}
		for _, e := range list {
			s.addEnded(e)
		}
	}
	if s.ended.tree == nil {
		m.forgetListed(s)
		return
	}
	m.forgetExcess(s)
	m.forgetFulfilled(s, ownerFloor, s.floor)
	m.forgetFulfilled(s, guestFloor, s.guestFloor())
	m.forgetFulfilled(s, eventsSeen, s.eventsSeen)
	if s.ended.len() == 0 {
		s.ended.tree = nil
	}
}

func (m *Machine) forgetListed(s *session) {
	list := s.ended.list
	for len(list) > 0 && s.acknowledged(list[0]) {
		m.deleteTicket(s, list[0].seq)
		list = list[1:]
	}
	s.ended.list = list
	if !slices.ContainsFunc(list, s.acknowledged) {
		return
	}
	// Removing from the middle requires a copy, because views share this array.
	s.ended.list = make([]endedTicket, 0, len(list))
	for _, e := range list {
		if s.acknowledged(e) {
			m.deleteTicket(s, e.seq)
		} else {
			s.ended.list = append(s.ended.list, e)
		}
	}
}

// forgetExcess drops the stale tickets among those that precede the last MaxEndedTickets.
func (m *Machine) forgetExcess(s *session) {
	tree := s.ended.tree
	if tree.bySeq.Len() <= MaxEndedTickets {
		return
	}
	kept, _, _ := tree.bySeq.GetAt(tree.bySeq.Len() - MaxEndedTickets)
	// The stale seqs are the first of each range: below, of and above the guest seqs.
	for _, from := range []uint64{0, GuestSeq + 1, GuestSeq + min(s.guests+1, math.MaxUint64-GuestSeq)} {
		for {
			var first endedTicket
			tree.bySeq.Ascend(from, func(_ uint64, e endedTicket) bool {
				first = e
				return false
			})
			if first.seq == 0 || first.seq >= kept || !s.stale(first.seq) {
				break
			}
			m.forgetIndexed(s, first)
		}
	}
}

// forgetFulfilled drops the tickets whose last condition a counter has fulfilled by reaching value.
func (m *Machine) forgetFulfilled(s *session, counter ackCounter, value uint64) {
	tree := s.ended.tree
	for {
		var first ackCondition
		tree.pending.Ascend(ackCondition{counter: counter}, func(c ackCondition) bool {
			first = c
			return false
		})
		if first.seq == 0 || first.counter != counter || first.value >= value {
			return
		}
		tree.pending.Delete(first)
		if e, ok := tree.bySeq.Get(first.seq); ok && s.acknowledged(e) {
			m.forgetIndexed(s, e)
		}
	}
}

func (m *Machine) forgetIndexed(s *session, e endedTicket) {
	s.ended.tree.bySeq.Delete(e.seq)
	for _, c := range s.conditionsOf(e) {
		s.ended.tree.pending.Delete(c)
	}
	m.deleteTicket(s, e.seq)
}
