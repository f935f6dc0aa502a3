package worker

import (
	"fmt"
	"time"

	"github.com/coordd/coordd/internal/shard"
)

const (
	// fewContenders workers try the lowest vacant slots in turn, which never leaves a gap. Further
	// workers skip one slot for each older contender, because n workers would need n²/2 attempts.
	fewContenders = 8

	// waveGap is the longest time between the joins of workers that start together. An earlier member
	// without a slot is probably leaving or absent, so a slot that was skipped for it would stay vacant.
	waveGap = time.Second
)

// search is the state of a worker that needs a slot.
type search struct {
	ahead    []Holder // older members, each of which gets a lower slot if it has none
	crowd    int      // members without a slot
	rejected []int    // also slots in a lock-delay, which a list shows as vacant
}

// wave returns the older members that started together with the worker, unless they are few.
func (r roster) wave() []Holder {
	first := len(r.older)
	for since := r.joined; first > 0 && since-r.older[first-1].Since <= waveGap; first-- {
		since = r.older[first-1].Since
	}
	if len(r.older)-first < fewContenders {
		return nil
	}
	return r.older[first:]
}

// beginSearch lists the slots, given the current members.
func (m *membership) beginSearch(ahead []Holder, members int, next func(slots []Holder)) {
	m.listSlots(func(slots []Holder) {
		m.search.ahead = ahead
		m.search.crowd = max(0, members-len(slots))
		next(slots)
	})
}

// acquireVacantSlot acquires the lowest vacant slot that is not due to an older member. Each join
// removes one contender and its slot, so workers that list at different times still choose different
// slots.
func (m *membership) acquireVacantSlot(slots []Holder) {
	s := &m.search
	vacant := s.vacant(slots)
	if len(vacant) == 0 {
		m.exit(&Rejection{Full, fmt.Sprintf("the group already has %d workers, which is the limit", shard.MaxWorkers)})
		return
	}
	slot := vacant[s.rank(slots)%len(vacant)]
	m.acquireSlot(slot, true, func(r Result) {
		if r.Code == Locked {
			s.rejected = append(s.rejected, slot)
			m.retrySearch(slots)
		} else if m.proceed(r) {
			m.announceSlot()
		}
	})
}

// retrySearch continues after a rejection. In a crowd, the next slot is due to another worker, so the
// worker determines its rank again, this time among all members.
func (m *membership) retrySearch(slots []Holder) {
	if len(m.search.ahead) == 0 && len(m.search.rejected) < fewContenders {
		m.acquireVacantSlot(slots)
		return
	}
	m.after(quietTime(m.search.crowd), func() {
		m.listMembers(func(r roster) { m.beginSearch(r.older, r.size, m.acquireVacantSlot) })
	})
}

// vacant returns the slots that are worth an attempt, in ascending order.
func (s *search) vacant(slots []Holder) (vacant []int) {
	var occupied [shard.MaxWorkers]bool
	for _, h := range slots {
		occupied[h.Number] = true
	}
	for _, slot := range s.rejected {
		occupied[slot] = true
	}
	for slot := range occupied {
		if !occupied[slot] {
			vacant = append(vacant, slot)
		}
	}
	return vacant
}

// rank counts the members ahead of the worker that have no slot.
func (s *search) rank(slots []Holder) (rank int) {
	hasSlot := make(map[string]bool, len(slots))
	for _, h := range slots {
		hasSlot[h.Owner] = true
	}
	for _, h := range s.ahead {
		if !hasSlot[h.Worker] {
			rank++
		}
	}
	return rank
}
