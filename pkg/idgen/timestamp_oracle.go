package idgen

import (
	"time"
)

// stampWindow is how far ahead the oracle reserves timestamps: less than it takes to notice a clock that was set, and
// long enough for a proposal every second or two.
const stampWindow = int64(3 * time.Second)

// Oracle is the leader's part of the timestamp oracle, in memory, for one leadership: it gives out what Stamps has reserved.
// It is not safe for concurrent use.
//
// The caller makes it when all entries of earlier terms are applied, gives a timestamp away only if it was leader at some
// moment after the request came, and calls Raise when a window of its own is applied.
type Oracle struct {
	next, hi int64 // what is given next at least, and what is reserved
}

// NewOracle returns the oracle of a leader whose applied state has reserved the timestamps below hi: an earlier leader may
// have given all of them.
func NewOracle(hi int64) *Oracle {
	return &Oracle{next: hi, hi: hi}
}

// Take gives n ≥ 1 timestamps, lo, lo + 1, …: near the wall clock (Unix nanoseconds), greater than all that were given. It is
// false where not so many are reserved; then reserve what Window says, and ask again.
func (o *Oracle) Take(wall int64, n int) (lo int64, ok bool) {
	lo = max(o.next, wall)
	if n < 1 || lo > o.hi-int64(n) {
		return 0, false
	}
	o.next = lo + int64(n)
	return lo, true
}

// Window returns what to reserve, and whether it is time to: so that it is there before what is reserved is used up.
func (o *Oracle) Window(wall int64) (hi int64, due bool) {
	hi = plus(max(o.next, wall), stampWindow)
	return hi, hi-o.hi > stampWindow/2
}

// Raise tells that timestamps below hi are reserved.
func (o *Oracle) Raise(hi int64) { o.hi = max(o.hi, hi) }
