package worker

import (
	"cmp"
	"errors"
	"slices"

	"github.com/coordd/coordd/internal/protocol/shard"
)

var errSlotTaken = errors.New("another worker acquired the slot of this worker's predecessor")

// listSlots reads the occupied slots in ascending order.
func (m *membership) listSlots(next func([]Holder)) {
	m.list(m.cfg.Group.Name(shard.Slot, ""), func(slots []Holder) {
		slices.SortFunc(slots, func(a, b Holder) int { return cmp.Compare(a.Number, b.Number) })
		next(slots)
	})
}

func findSlot(slots []Holder, number int) (int, bool) {
	return slices.BinarySearchFunc(slots, number, func(h Holder, number int) int { return cmp.Compare(h.Number, number) })
}

func seatsOf(slots []Holder) []shard.Seat {
	seats := make([]shard.Seat, len(slots))
	for i, h := range slots {
		seats[i] = shard.SeatOf(h.Number, h.Metadata)
	}
	return seats
}

// occupySlot inherits the slot that is held under the worker's name, or acquires a vacant one.
func (m *membership) occupySlot(slots []Holder) {
	m.watch = nil
	if m.cfg.Linger == 0 {
		m.slotSession = m.memberSession
	}
	if m.slotSession == 0 {
		m.open(m.cfg.Linger, func(session ID) {
			m.slotSession = session
			m.occupySlot(slots)
		})
		return
	}
	if i := slices.IndexFunc(slots, m.hasOwnName); i >= 0 {
		m.inheritSlot(slots[i].Number)
	} else {
		m.acquireVacantSlot(slots)
	}
}

func (m *membership) hasOwnName(h Holder) bool { return h.Owner == m.cfg.Name }

func (m *membership) acquireSlot(slot int, try bool, done func(Result)) ID {
	m.slot = slot
	name := m.cfg.Group.Numbered(shard.Slot, slot)
	request := Acquire{Session: m.slotSession, Name: name, Metadata: shard.SlotMetadata(m.cfg.Cap), Try: try}
	return m.acquire(request, func(r Result) {
		if r.Code == OK {
			m.slotLock = r.ID
		}
		if m.leaving {
			m.releaseSlot(func() {})
		} else {
			done(r)
		}
	})
}

// inheritSlot serves a predecessor's slot at once, and queues for its lock. The slot is never
// vacant, so no shard moves.
func (m *membership) inheritSlot(slot int) {
	m.slotRequest = m.acquireSlot(slot, false, func(r Result) {
		if !m.proceed(r) || m.signal == 0 {
			return
		}
		m.watch = nil
		m.release(&m.signal, func(r Result) { // the slot's metadata may have changed
			if m.proceed(r) {
				m.announceSlot()
			}
		})
	})
	m.announceSlot()
}

// announceSlot acquires the Signal lock, which makes the other workers list the slots.
func (m *membership) announceSlot() {
	m.acquire(Acquire{Session: m.slotSession, Name: m.cfg.Group.Numbered(shard.Signal, 0), Shared: true}, func(r Result) {
		if m.proceed(r) {
			m.signal = r.ID
			m.wasActive = true
			m.setPhase(Active)
			m.follow(m.serve)
		}
	})
}

// releaseSlot releases the slot before the signal, so that the notified workers find the slot vacant.
// A failure ends the membership, because closing the session also releases both locks.
func (m *membership) releaseSlot(next func()) {
	then := func(f func()) func(Result) {
		return func(r Result) {
			if r.Code == OK {
				f()
				return
			}
			if r.Code != Expired {
				m.warn("failed to vacate the slot of a shard worker", "error", r.Err)
			}
			m.leave(r.Err)
		}
	}
	m.release(&m.slotLock, then(func() { m.release(&m.signal, then(next)) }))
}

// serve runs the shards that the occupied slots assign to the worker.
func (m *membership) serve(slots []Holder) {
	i, occupied := findSlot(slots, m.slot)
	switch {
	case occupied && m.hasOwnName(slots[i]):
		m.assign(seatsOf(slots))
	case m.slotLock != 0:
		m.leave(errMembershipLost)
	case occupied: // the inherited slot expired before the worker's request was queued
		m.clean = true
		m.leave(errSlotTaken)
	}
}
