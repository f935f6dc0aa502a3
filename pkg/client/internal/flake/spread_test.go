package flake

import (
	"fmt"
	"testing"
	"time"

	"github.com/coordd/coordd/pkg/client/internal/clock"
)

var layouts = map[string]Layout{"snowflake": Snowflake, "int53": Int53}

// checkSpread requires each remainder to have its share of the IDs within 10%.
func checkSpread(t *testing.T, ids []int64, divisors ...int64) {
	t.Helper()
	for _, divisor := range divisors {
		counts := make([]float64, divisor)
		for _, id := range ids {
			counts[id%divisor]++
		}
		share := float64(len(ids)) / float64(divisor)
		for remainder, n := range counts {
			if n < 0.9*share || n > 1.1*share {
				t.Errorf("%.0f of %d IDs have the remainder %d of %d, want %.0f within 10%%", n, len(ids), remainder, divisor, share)
				break
			}
		}
	}
}

// drawBursts draws increasing IDs in bursts of one size, and calls between after each burst.
func drawBursts(t *testing.T, s *Source, count, size int, between func()) []int64 {
	t.Helper()
	ids := make([]int64, count)
	for i := range ids {
		ids[i] = mustNext(t, s)
		if i > 0 && ids[i] <= ids[i-1] {
			t.Fatalf("Next returned %d after %d, want a higher ID", ids[i], ids[i-1])
		}
		if (i+1)%size == 0 {
			between()
		}
	}
	return ids
}

func TestIDsSpreadOverRemaindersAtAnyRate(t *testing.T) {
	t.Parallel()
	for name, layout := range layouts {
		for _, load := range []struct {
			size     int
			interval time.Duration
			count    int
		}{
			{1, 2 * time.Minute, 20_000}, // each ID needs a new lease
			{1, time.Second, 20_000},
			{1, 10 * time.Millisecond, 20_000},
			{1, 10 * time.Microsecond, 200_000},
			// Bursts that often or always end in the next millisecond of int53.
			{1, time.Millisecond, 100_000}, {2, time.Millisecond, 100_000}, {24, time.Millisecond, 100_000},
			{48, time.Millisecond, 100_000}, {63, time.Millisecond, 100_000}, {40, 2 * time.Millisecond, 100_000},
			{100, time.Second, 100_000},
		} {
			t.Run(fmt.Sprintf("%s, %d per %v", name, load.size, load.interval), func(t *testing.T) {
				inOurTime(t, func(t *testing.T) {
					s, _ := newPools().flake(t, layout, uint32(layout.Workers()), 0)
					checkSpread(t, drawBursts(t, s, load.count, load.size, func() { time.Sleep(load.interval) }), 2, 16, 32)
				})
			})
		}
	}
}

// A program that draws several IDs per request puts each into another table.
func TestIDsAtOnePositionOfRequestsSpreadOverRemainders(t *testing.T) {
	t.Parallel()
	for _, size := range []int{2, 4} {
		inOurTime(t, func(t *testing.T) {
			s, _ := newPools().flake(t, Int53, 64, 0)
			var first []int64
			for i, id := range drawBursts(t, s, 200_000*size, size, func() { time.Sleep(10 * time.Millisecond) }) {
				if i%size == 0 {
					first = append(first, id)
				}
			}
			checkSpread(t, first, 2, 16, 32)
		})
	}
}

func TestFirstIDsOfSourcesSpreadOverRemainders(t *testing.T) {
	t.Parallel()
	for _, layout := range layouts {
		inOurTime(t, func(t *testing.T) {
			p := newPools()
			ids := make([]int64, 60_000)
			for i := range ids {
				s := p.source(layout, 1, 0, clock.System())
				ids[i] = mustNext(t, s)
				if err := p.leave(s); err != nil {
					t.Fatal(err)
				}
				time.Sleep(10 * time.Second)
			}
			checkSpread(t, ids, 2, 16)
		})
	}
}

// A function that its platform suspends between calls drops a window for each ID.
func TestIDsSpreadOverRemaindersAcrossSuspends(t *testing.T) {
	t.Parallel()
	inOurTime(t, func(t *testing.T) {
		s, k := newPools().flake(t, Int53, 64, 0)
		checkSpread(t, drawBursts(t, s, 20_000, 1, func() {
			k.stop()
			time.Sleep(20 * time.Second)
			k.goOn(true)
		}), 2, 16, 32)
	})
}

func TestBurstSkipsNoStep(t *testing.T) {
	t.Parallel()
	inOurTime(t, func(t *testing.T) {
		s, _ := newPools().flake(t, Int53, 64, time.Second)
		ids := drawBursts(t, s, 5*64_000, 1, func() {})
		position := func(id int64) int64 { return id>>12<<6 | id&63 }
		if got, want := position(ids[len(ids)-1])-position(ids[0]), int64(len(ids)-1); got != want {
			t.Errorf("a burst across five windows used %d steps, want %d", got, want)
		}
	})
}
