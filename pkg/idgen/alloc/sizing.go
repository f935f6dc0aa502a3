package alloc

import (
	"math"
	"slices"
	"time"
)

const (
	minSize   = 64               // numbers in the smallest range that is asked for
	rangeSpan = 20 * time.Second // a range should last this long at the measured rate
	// reserveSpan is for how long, at the measured rate, what is left should last when a refill starts: 10 s without a
	// leader, and what it takes until the request that waits for one is answered.
	reserveSpan = 12 * time.Second
	rttReserve  = 5 // so many slow fetches must fit into what is left when a refill starts
)

// sizer decides how much to ask for and when. It is used under the allocator's mutex.
type sizer struct {
	maxSize int64
	size    int64 // of the range that was asked for last, and came
	last    mark  // when that was
	rtts    [16]time.Duration
	nRTT    int
}

// mark is how many numbers were given out until an instant.
type mark struct {
	at     time.Time
	issued int64
}

// pace returns the rate until a mark, in numbers a second; 0 if there is nothing to measure it by.
func (z *sizer) pace(now mark) float64 {
	if z.size == 0 {
		return 0
	}
	if dt := now.at.Sub(z.last.at); dt > 0 {
		return float64(now.issued-z.last.issued) / dt.Seconds()
	}
	return float64(z.maxSize) // faster than the clock can tell
}

// next returns the size of the range to ask for at a rate.
func (z *sizer) next(rate float64) int64 {
	if z.size == 0 {
		return min(minSize, z.maxSize)
	}
	size, most := z.maxSize, z.maxSize
	if w := math.Ceil(rate * rangeSpan.Seconds()); w < float64(z.maxSize) {
		size = int64(w)
	}
	if z.size < most/4 {
		most = 4 * z.size
	}
	return min(max(size, z.size/2, minSize), most)
}

// recordRefill records the requested size of a range, the mark of the request and its duration.
func (z *sizer) recordRefill(size int64, requested mark, took time.Duration) {
	z.size, z.last = size, requested
	z.rtts[z.nRTT%len(z.rtts)] = took
	z.nRTT++
}

// due returns after how many numbers of a range of count the next refill should start: when no more is left than half of
// it, what goes away in reserveSpan at the rate, or what goes away during some slow round trips.
func (z *sizer) due(count int64, rate float64) int64 {
	slow := slices.Max(z.rtts[:]) // of so few, the maximum is the 99th percentile
	reserve := math.Ceil(rate * max(reserveSpan, rttReserve*slow).Seconds())
	if reserve >= float64(count) {
		return 0
	}
	return count - max(count-count/2, int64(reserve))
}

// nextCheck returns the position in a range at which the allocator next checks whether a refill is
// due. The rate may change, so each range has at least four checks.
func nextCheck(count, used, due int64) int64 { return min(due, used+max(count/4, 1)) }
