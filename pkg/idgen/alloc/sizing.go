package alloc

import (
	"math"
	"slices"
	"time"
)

const (
	minSize   = 64               // smallest range size to request
	rangeSpan = 20 * time.Second // target lifetime of a range at the measured rate
	// reserveSpan is how long the remaining numbers should last at the measured rate when a refill
	// starts. It covers a 10 s leader outage plus the time to complete the pending request.
	reserveSpan = 12 * time.Second
	rttReserve  = 5 // the remaining numbers must outlast this many slow fetches
)

// sizer decides the size and timing of refills. The allocator's mutex protects it.
type sizer struct {
	maxSize int64
	size    int64 // requested size of the last successful refill
	last    mark  // when that refill was requested
	rtts    [16]time.Duration
	nRTT    int
}

// mark is the count of numbers issued up to a point in time.
type mark struct {
	at     time.Time
	issued int64
}

// rateAt returns the rate in numbers per second between the last refill and now, or 0 before the
// first refill.
func (z *sizer) rateAt(now mark) float64 {
	if z.size == 0 {
		return 0
	}
	if dt := now.at.Sub(z.last.at); dt > 0 {
		return float64(now.issued-z.last.issued) / dt.Seconds()
	}
	return float64(z.maxSize) // the interval is below the clock's resolution
}

// next returns the range size to request at the given rate.
func (z *sizer) next(rate float64) int64 {
	if z.size == 0 {
		return min(minSize, z.maxSize)
	}
	size, limit := z.maxSize, z.maxSize
	if w := math.Ceil(rate * rangeSpan.Seconds()); w < float64(z.maxSize) {
		size = int64(w)
	}
	if z.size < limit/4 {
		limit = 4 * z.size
	}
	return min(max(size, z.size/2, minSize), limit)
}

// recordRefill records the requested size, start and duration of a successful refill.
func (z *sizer) recordRefill(size int64, requested mark, elapsed time.Duration) {
	z.size = size
	z.last = requested
	z.rtts[z.nRTT%len(z.rtts)] = elapsed
	z.nRTT++
}

// due returns how many numbers may be consumed from a range of size count before the next refill
// starts. The reserve is the largest of half the range, the consumption during reserveSpan, and the
// consumption during rttReserve slow round trips.
func (z *sizer) due(count int64, rate float64) int64 {
	slow := slices.Max(z.rtts[:]) // with so few samples, the maximum serves as the 99th percentile
	reserve := math.Ceil(rate * max(reserveSpan, rttReserve*slow).Seconds())
	if reserve >= float64(count) {
		return 0
	}
	return count - max(count-count/2, int64(reserve))
}

// nextCheck returns the position in the range for the next refill check. The rate may change, so
// each range is checked at least four times.
func nextCheck(count, used, due int64) int64 { return min(due, used+max(count/4, 1)) }
