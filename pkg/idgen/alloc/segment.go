package alloc

import (
	"math"
	"sync/atomic"

	"github.com/coordd/coordd/pkg/idgen"
)

// Range is a leased run of Count numbers: Lo, Lo+Step, ….
type Range struct {
	Lo, Count, Step int64
	SequenceID      uint64 // cluster-wide ID of the sequence
	Generation      uint64 // incremented when the sequence wraps
	Domain          uint16 // the cluster's ID domain
}

// Origin identifies the range that a number came from. It also holds the precomputed fields shared
// by the range's version 8 UUIDs.
type Origin struct {
	Range
	V8 idgen.V8Series
}

// valid reports whether the range is non-empty and all its numbers fit in an int64.
func (r Range) valid() bool {
	if r.Count < 1 || r.Step == 0 {
		return false
	}
	// Unsigned, so distances cannot overflow.
	steps := uint64(r.Count - 1)
	headroom := uint64(math.MaxInt64) - uint64(r.Lo)
	stride := uint64(r.Step)
	if r.Step < 0 {
		headroom, stride = uint64(r.Lo)+1<<63, -stride
	}
	return steps <= headroom/stride
}

// last returns the last number of a valid range.
func (r Range) last() int64 { return r.Lo + (r.Count-1)*r.Step }

// after reports whether r follows another range of the same sequence. A sequence only moves
// forward, wrapping increments its generation, and a recreated sequence has a higher ID.
func (r Range) after(other Range) bool {
	switch {
	case other.Count == 0 || r.Domain != other.Domain:
		return true
	case r.SequenceID != other.SequenceID:
		return r.SequenceID > other.SequenceID
	case r.Generation != other.Generation:
		return r.Generation > other.Generation
	case r.Step > 0:
		return r.Lo > other.last()
	}
	return r.Lo < other.last()
}

// segment is an installed range. used counts the claimed numbers. It may exceed count; claims
// beyond count are invalid.
type segment struct {
	used atomic.Int64
	// Padding separates the contended counter from the read-mostly fields below. CPUs fetch cache
	// lines in pairs.
	_ [120]byte

	lo, step int64
	// Claims up to fastLimit use the fast path; later claims check whether a refill is due.
	fastLimit atomic.Int64
	count     int64
	origin    Origin
}

func newSegment(r Range, fastLimit int64) *segment {
	s := &segment{lo: r.Lo, step: r.Step, count: r.Count,
		origin: Origin{r, idgen.NewV8Series(uint64(r.Lo), r.Domain, uint32(r.SequenceID))}}
	s.fastLimit.Store(min(max(fastLimit, 0), r.Count))
	return s
}

// at returns the i-th number of the segment, counting from 1.
func (s *segment) at(i int64) int64 { return s.lo + (i-1)*s.step }

// left returns how many numbers can still be claimed.
func (s *segment) left() int64 { return max(0, s.count-s.used.Load()) }

// claim atomically claims up to n numbers and returns the index of the first and their count. It
// never claims beyond the end, because repeated large claims could overflow used and reissue
// numbers.
func (s *segment) claim(n int64) (first, got int64) {
	for {
		used := s.used.Load()
		got = min(n, s.count-used)
		if got <= 0 {
			return used + 1, 0
		}
		if s.used.CompareAndSwap(used, used+got) {
			return used + 1, got
		}
	}
}
