package shard

import (
	"cmp"
	"slices"
	"strconv"
)

const (
	// RulesKey is the metadata key of a Slot lock whose holder follows Place. Workers of release
	// 0.3.0 follow Assign.
	RulesKey = "shards.rules"
	// CapKey is the metadata key of a Slot lock that holds the worker's maximum number of shards.
	CapKey = "shards.max"

	// Unassigned is the slot of a shard for which the caps leave no room.
	Unassigned = -1

	// smallGroup is the largest count for which the placement depends on the group's name.
	smallGroup = 64
)

// Seat is an occupied slot with the settings of its holder.
type Seat struct {
	Slot  int
	Rules bool // the holder follows Place
	Cap   int  // 0 means unlimited
}

// SeatOf parses the metadata of a Slot lock.
func SeatOf(slot int, metadata map[string]string) Seat {
	seat := Seat{Slot: slot, Rules: metadata[RulesKey] == "1"}
	if limit, err := strconv.Atoi(metadata[CapKey]); err == nil && limit > 0 {
		seat.Cap = min(limit, MaxCount)
	}
	return seat
}

// SlotMetadata returns the metadata of the Slot lock of a worker with the given cap.
func SlotMetadata(limit int) map[string]string {
	metadata := map[string]string{RulesKey: "1"}
	if limit > 0 {
		metadata[CapKey] = strconv.Itoa(limit)
	}
	return metadata
}

// RulesApply reports whether all slot holders follow Place.
func RulesApply(seats []Seat) bool {
	return !slices.ContainsFunc(seats, func(s Seat) bool { return !s.Rules })
}

// Place returns the slot that should own each shard, or nil if no slot is occupied. Place spreads
// small groups by name and respects the caps, unless a slot holder knows only Assign.
func Place(g Group, count int, seats []Seat) []int {
	occupied := make([]int, len(seats))
	for i, seat := range seats {
		occupied[i] = seat.Slot
	}
	if !RulesApply(seats) {
		return Assign(count, occupied)
	}
	ranked := allSlots()
	if count <= smallGroup {
		seed := Of(string(g), 1<<30)
		slices.SortFunc(ranked, func(a, b int) int { return cmp.Compare(weight(seed, a), weight(seed, b)) })
	}
	owners := assignRanked(count, occupied, ranked)
	applyCaps(owners, seats)
	return owners
}

// applyCaps leaves each slot its lowest shards, and moves the excess to the least loaded slots.
func applyCaps(owners []int, seats []Seat) {
	var load, limit [MaxWorkers]int
	var slots, excess []int
	for _, seat := range seats {
		limit[seat.Slot] = cmp.Or(seat.Cap, MaxCount)
		slots = append(slots, seat.Slot)
	}
	slices.Sort(slots)
	for shard, slot := range owners {
		if load[slot] < limit[slot] {
			load[slot]++
		} else {
			excess = append(excess, shard)
		}
	}
	for _, shard := range excess {
		best := Unassigned
		for _, slot := range slots {
			if load[slot] < limit[slot] && (best == Unassigned || load[slot] < load[best]) {
				best = slot
			}
		}
		owners[shard] = best
		if best != Unassigned {
			load[best]++
		}
	}
}
