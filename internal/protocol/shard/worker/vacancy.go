package worker

import (
	"fmt"
	"time"

	"github.com/coordd/coordd/internal/protocol/shard"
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
	founders int      // all members, if they started together and most of them have no slot yet
	rejected []int    // also slots in a lock-delay, which a list shows as vacant
}

// newSearch considers only the older members that started together with the worker.
func newSearch(r roster) search {
	first := len(r.older)
	for since := r.joined; first > 0 && since-r.older[first-1].Since <= waveGap; first-- {
		since = r.older[first-1].Since
	}
	s := search{crowd: r.crowd}
	if wave := r.older[first:]; len(wave) >= fewContenders {
		s.ahead = wave
	}
	if first == 0 && r.crowd > len(r.slots) {
		s.founders = r.crowd + len(r.slots)
	}
	return s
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
		m.readRoster(func(r roster) {
			m.search.ahead = r.older
			m.search.crowd = r.crowd
			m.acquireVacantSlot(r.slots)
		})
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
