package sim

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/coordd/coordd/internal/protocol/shard/worker"
)

// This file restates the assignment without package shard, so that a change to that package cannot
// also change the 0.3.0 workers or the oracle.

const referenceSlots = 1000

func slotNumbers(slots []worker.Holder) []int {
	numbers := make([]int, len(slots))
	for i, h := range slots {
		numbers[i] = h.Number
	}
	slices.Sort(numbers)
	return numbers
}

func referenceWeight(shard, slot int) uint64 {
	s := stream{(uint64(shard)<<32 | uint64(slot)) - golden}
	return s.next()
}

// referenceAssignment returns the slot of each shard, which the caller must not modify. Without
// byName, the result is that of release 0.3.0.
func (w *shardWorld) referenceAssignment(count int, occupied []int, byName bool) []int {
	key := fmt.Sprint(count, occupied, byName)
	if owners, ok := w.assignments[key]; ok {
		return owners
	}
	active := make([]int, referenceSlots)
	for slot := range active {
		active[slot] = slot
	}
	if byName {
		sum := sha256.Sum256([]byte(w.group))
		seed := int(binary.BigEndian.Uint64(sum[:]) % (1 << 30))
		slices.SortFunc(active, func(a, b int) int {
			return cmp.Compare(referenceWeight(seed, a), referenceWeight(seed, b))
		})
	}
	owners := slices.Clone(active[:count])
	var load [referenceSlots]int
	for _, slot := range owners {
		load[slot]++
	}
	for vacant := referenceSlots - 1; vacant >= 0; vacant-- {
		if slices.Contains(occupied, vacant) {
			continue
		}
		rank := slices.Index(active, vacant)
		active = slices.Delete(active, rank, rank+1)
		for range load[vacant] {
			orphan := slices.Index(owners, vacant)
			owners[orphan] = heaviestWithRoom(orphan, count, active, load[:])
			load[owners[orphan]]++
		}
	}
	w.assignments[key] = owners
	return owners
}

func heaviestWithRoom(shard, count int, active, load []int) int {
	best := -1
	for rank, slot := range active[:min(count, len(active))] {
		hasRoom := load[slot]*len(active)+rank < count
		if hasRoom && (best < 0 || referenceWeight(shard, slot) > referenceWeight(shard, best)) {
			best = slot
		}
	}
	return best
}

func (w *shardWorld) hasReleasedSlot() bool {
	return slices.ContainsFunc(w.cluster.slots, func(h worker.Holder) bool {
		return w.cluster.sessions[h.Session].p.released
	})
}

// expectedOwners returns the process that should run each shard, or nil if the caps leave no room.
// The caps and releases come from the processes, not from the metadata of their slots.
func (w *shardWorld) expectedOwners() []*shardProcess {
	holders := map[int]*shardProcess{}
	for _, h := range w.cluster.slots {
		holders[h.Number] = w.cluster.sessions[h.Session].p
	}
	mixed := w.hasReleasedSlot()
	load := map[*shardProcess]int{}
	hasRoom := func(p *shardProcess) bool { return mixed || p.limit == 0 || load[p] < p.limit }
	occupied := slotNumbers(w.cluster.slots)
	owners := make([]*shardProcess, w.count)
	for number, slot := range w.referenceAssignment(w.count, occupied, !mixed && w.count <= 64) {
		if p := holders[slot]; hasRoom(p) {
			owners[number] = p
			load[p]++
		}
	}
	for number, best := range owners {
		if best != nil {
			continue
		}
		for _, slot := range occupied {
			if p := holders[slot]; hasRoom(p) && (best == nil || load[p] < load[best]) {
				best = p
			}
		}
		owners[number] = best
		load[best]++
	}
	return owners
}
