package shard

import (
	"fmt"
	"slices"
	"testing"
)

func seatsWithCaps(caps ...int) (seats []Seat) {
	for slot, limit := range caps {
		seats = append(seats, SeatOf(slot, SlotMetadata(limit)))
	}
	return seats
}

func TestPlaceSpreadsSmallGroups(t *testing.T) {
	loads := make([]int, 6)
	for i := range 120 {
		for _, slot := range Place(Group(fmt.Sprint("tenant-", i)), 2, seatsWithCaps(0, 0, 0, 0, 0, 0)) {
			loads[slot]++
		}
	}
	if slices.Min(loads) < 25 || slices.Max(loads) > 55 {
		t.Errorf("Place gave the workers %v shards, want about 40 each", loads)
	}
}

func TestPlaceMovesShardsOnlyToJoiningWorker(t *testing.T) {
	for _, count := range []int{1, 7, 64, 65} {
		var before []int
		for workers := 1; workers <= 10; workers++ {
			after := Place("orders", count, seatsWithCaps(make([]int, workers)...))
			loads := make([]int, workers)
			for n, slot := range after {
				loads[slot]++
				if slot != workers-1 && slot != before[n] {
					t.Errorf("join %d moved shard %d of %d to slot %d, want slot %d", workers, n, count, slot, before[n])
				}
			}
			if slices.Max(loads)-slices.Min(loads) > 1 {
				t.Errorf("Place gave the workers %v shards, want a difference of at most 1", loads)
			}
			before = after
		}
	}
}

// Workers of different releases must compute the same placement.
func TestPlaceIsFrozen(t *testing.T) {
	for _, test := range []struct {
		seats []Seat
		want  []int
	}{
		{seatsWithCaps(0, 0, 0), []int{1, 2, 0, 0, 2, 2, 1, 0, 2, 1}},
		{seatsWithCaps(1, 0, 0), []int{1, 2, 0, 1, 2, 2, 1, 1, 2, 1}},
		{seatsWithCaps(1, 2, 5), []int{1, 2, 0, 2, 2, 2, 1, Unassigned, 2, Unassigned}},
		{append(seatsWithCaps(1, 2), SeatOf(2, nil)), Assign(10, []int{0, 1, 2})},
	} {
		if got := Place("orders", 10, test.seats); !slices.Equal(got, test.want) {
			t.Errorf("Place for %v returned %v, want %v", test.seats, got, test.want)
		}
	}
}
