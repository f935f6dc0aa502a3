package shard

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"
)

// Of returns the shard of a key: the first eight bytes of its SHA-256 hash, big-endian, modulo count.
func Of(key string, count int) int {
	sum := sha256.Sum256([]byte(key))
	return int(binary.BigEndian.Uint64(sum[:]) % uint64(count))
}

// Assign returns the slot that should own each of count shards, or nil if no slot is occupied.
// Loads differ by at most one shard.
//
// Assign starts with all slots, and removes the vacant ones in descending order. Each step moves only
// the shards of the removed slot. A new worker occupies the lowest vacant slot, which undoes exactly
// the last step.
func Assign(count int, occupied []int) []int { return assignRanked(count, occupied, allSlots()) }

func allSlots() []int {
	slots := make([]int, MaxWorkers)
	for slot := range slots {
		slots[slot] = slot
	}
	return slots
}

// assignRanked is Assign for any order of all slots. Earlier slots get the remainder of the shards.
func assignRanked(count int, occupied, active []int) []int {
	if len(occupied) == 0 {
		return nil
	}
	owned := make([][]int, MaxWorkers) // shards by slot
	for shard := range count {
		slot := active[shard%MaxWorkers]
		owned[slot] = append(owned[slot], shard)
	}
	var isOccupied [MaxWorkers]bool
	for _, slot := range occupied {
		isOccupied[slot] = true
	}
	for slot := MaxWorkers - 1; slot >= 0; slot-- {
		if isOccupied[slot] {
			continue
		}
		rank := slices.Index(active, slot)
		active = slices.Delete(active, rank, rank+1)
		if len(owned[slot]) > 0 {
			distribute(count, owned[slot], active, owned)
		}
	}
	owners := make([]int, count)
	for _, slot := range active {
		for _, shard := range owned[slot] {
			owners[shard] = slot
		}
	}
	return owners
}

// distribute gives each orphan to the slot with the highest weight that has room. The weights keep
// most choices stable when an earlier step changes.
func distribute(count int, orphans, active []int, owned [][]int) {
	open := make([]candidate, 0, MaxWorkers)
	each, extra := count/len(active), count%len(active)
	for rank, slot := range active {
		room := each - len(owned[slot])
		if rank < extra {
			room++
		}
		if room > 0 {
			open = append(open, candidate{slot, room})
		}
	}
	slices.Sort(orphans)
	for _, shard := range orphans {
		best := heaviest(shard, open)
		c := &open[best]
		owned[c.slot] = append(owned[c.slot], shard)
		c.room--
		if c.room == 0 {
			*c = open[len(open)-1] // weights are distinct, so the order does not matter
			open = open[:len(open)-1]
		}
	}
}

type candidate struct{ slot, room int }

// heaviest returns the index of the candidate with the highest weight. As a separate function, the
// loop compiles without its unpredictable branch.
//
//go:noinline
func heaviest(shard int, open []candidate) (best int) {
	var highest uint64
	for i, c := range open {
		w := weight(shard, c.slot)
		if w > highest {
			best = i
		}
		highest = max(highest, w)
	}
	return best
}

// weight is the finalizer of SplitMix64.
func weight(shard, slot int) uint64 {
	x := uint64(shard)<<32 | uint64(slot)
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}
