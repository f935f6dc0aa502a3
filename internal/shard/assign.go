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
func Assign(count int, occupied []int) []int {
	if len(occupied) == 0 {
		return nil
	}
	owned := make([][]int, MaxWorkers) // shards by slot
	for shard := range count {
		owned[shard%MaxWorkers] = append(owned[shard%MaxWorkers], shard)
	}
	active := make([]int, MaxWorkers)
	for slot := range active {
		active[slot] = slot
	}
	for slot := MaxWorkers - 1; slot >= 0; slot-- {
		if !slices.Contains(occupied, slot) {
			active = slices.Delete(active, slot, slot+1) // all lower slots are still active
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
	type candidate struct{ slot, room int }
	var open []candidate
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
		best, highest := 0, uint64(0)
		for i, c := range open {
			if w := weight(shard, c.slot); w > highest {
				best, highest = i, w
			}
		}
		c := &open[best]
		owned[c.slot] = append(owned[c.slot], shard)
		if c.room--; c.room == 0 {
			open = slices.Delete(open, best, best+1)
		}
	}
}

// weight is the finalizer of SplitMix64.
func weight(shard, slot int) uint64 {
	x := uint64(shard)<<32 | uint64(slot)
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}
