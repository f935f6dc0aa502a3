package idgen

import (
	"errors"
	"fmt"
	"math"
)

// DefaultMaxRange is the default for Params.MaxRange.
const DefaultMaxRange int64 = 1_000_000

// MaxSequenceID is the largest sequence ID (24 bits).
const MaxSequenceID uint32 = 1<<24 - 1

// Errors returned, with details, by sequences.
var (
	// ErrBadParams indicates invalid sequence parameters.
	ErrBadParams = errors.New("invalid sequence parameters")
	// ErrBadCount indicates an invalid count or minimum count.
	ErrBadCount = errors.New("invalid count")
	// ErrCountTooLarge indicates a count above the sequence's MaxRange.
	ErrCountTooLarge = errors.New("count exceeds the limit per request")
	// ErrExhausted indicates that too few numbers remain.
	ErrExhausted = errors.New("sequence is exhausted")
	// ErrBackward indicates an attempt to move a sequence backward.
	ErrBackward = errors.New("sequence cannot move backward")
	// ErrOutOfRange indicates a number outside the sequence's bounds.
	ErrOutOfRange = errors.New("number out of range")
	// ErrNotFound indicates that the sequence does not exist.
	ErrNotFound = errors.New("sequence not found")
	// ErrConflict indicates that the sequence exists with different parameters.
	ErrConflict = errors.New("sequence already exists with different parameters")
	// ErrNoSequenceIDs indicates that the cluster has assigned all sequence IDs.
	ErrNoSequenceIDs = errors.New("the cluster's sequence IDs are exhausted")
	// ErrPurpose indicates that the sequence cannot issue ranges for the requested Purpose.
	ErrPurpose = errors.New("sequence does not support this allocation")
	// ErrRestored indicates a sequence that was restored from a backup and must be advanced.
	ErrRestored = errors.New("restored from a backup and not confirmed")
	// ErrCorrupt indicates inconsistent state. Errors from the Check and Put methods wrap it.
	ErrCorrupt        = errors.New("corrupt ID generator state")
	errStepZero       = errorf(ErrBadParams, "step must not be 0")
	errMaxRangeTooLow = errorf(ErrBadParams, "max_range must be at least 1")

	errRestoredSequence = errorf(ErrRestored,
		"sequence was restored from a backup and is not confirmed; "+
			"run `coordd seq advance` to move it past all numbers issued since the backup")
)

// Params defines the numbers that a sequence issues.
type Params struct {
	Min, Max int64 // inclusive
	Step     int64 // nonzero; negative for a descending sequence
	Start    int64 // first number; after a wrap, the sequence restarts at Min (Max if descending)
	Cycle    bool
	Strict   bool // clients must not cache ranges
	MaxRange int64
	Dense    bool // gapless: numbers are reserved and confirmed, and Table.Alloc fails
}

// Validate returns an error that wraps ErrBadParams if the parameters are invalid.
func (p Params) Validate() error {
	switch {
	case p.Step == 0:
		return errStepZero
	case p.MaxRange < 1:
		return errMaxRangeTooLow
	case p.Min > p.Max:
		return errorf(ErrBadParams, "min %d must not be greater than max %d", p.Min, p.Max)
	case p.Dense && p.Cycle:
		return errorf(ErrBadParams, "a gapless (dense) sequence cannot cycle")
	case p.Start < p.Min || p.Start > p.Max:
		return errorf(ErrBadParams, "invalid start %d: must be between %d and %d", p.Start, p.Min, p.Max)
	}
	return nil
}

// Sequence is the state of a sequence. It has value semantics: Alloc and Advance return an updated
// copy.
type Sequence struct {
	Params
	ID         uint32 // 24 bits; never reused in this cluster
	Generation uint64 // starts at 1 and increments on each wrap
	// Next is the next number to issue. If Exhausted is set, Next is the last number of the
	// sequence.
	Next      int64
	Exhausted bool
	// Restored is set when the sequence is restored from a backup, and cleared by Advance. The
	// source cluster may have issued more numbers after the backup, so integer IDs could be
	// duplicates.
	Restored bool
	Reserved uint32 // count of reserved numbers (gapless only)
	Returned uint32 // count of returned numbers (gapless only)
}

// Range is a run of Count numbers: Lo, Lo + Step, ….
type Range struct {
	Lo, Count, Step int64
	SequenceID      uint32
	Generation      uint64
}

// NewSequence validates p and returns a sequence positioned at p.Start.
func NewSequence(p Params, id uint32) (Sequence, error) {
	if err := p.Validate(); err != nil {
		return Sequence{}, err
	}
	return Sequence{Params: p, ID: id, Generation: 1, Next: p.Start}, nil
}

// unconfirmed reports whether the source cluster may have issued the next number after the backup
// was taken.
func (s *Sequence) unconfirmed() bool {
	return s.Restored && !s.Exhausted
}

// stride returns |Step| as a uint64, because |math.MinInt64| overflows int64.
func (s *Sequence) stride() uint64 {
	if s.Step < 0 {
		return -uint64(s.Step)
	}
	return uint64(s.Step)
}

// countAfterNext returns the count of numbers after Next. The count including Next can be 2^64, so
// it is never computed directly.
func (s *Sequence) countAfterNext() uint64 {
	if s.Step < 0 {
		return (uint64(s.Next) - uint64(s.Min)) / s.stride()
	}
	return (uint64(s.Max) - uint64(s.Next)) / s.stride()
}

// Remaining returns the count of numbers left in this generation, capped at 2^64 − 1.
func (s *Sequence) Remaining() uint64 {
	if s.Exhausted {
		return 0
	}
	if n := s.countAfterNext(); n < math.MaxUint64 {
		return n + 1
	}
	return math.MaxUint64
}

// Alloc allocates the requested count of numbers. It may return fewer, down to atLeast; if atLeast
// is 0, it allocates exactly that count. If fewer than 8 × requested numbers remain, a request that
// accepts a shorter range receives an eighth of them, so that one client cannot drain the sequence.
// If the generation has too few numbers left for the request, a cycling sequence skips them and any
// other sequence returns ErrExhausted.
func (s Sequence) Alloc(requested, atLeast int64) (Range, Sequence, error) {
	if atLeast == 0 {
		atLeast = requested
	}
	if requested < 1 || atLeast < 1 || atLeast > requested {
		return Range{}, s, fmt.Errorf("%w %d or min_count %d: both must be positive, "+
			"and min_count must not exceed count", ErrBadCount, requested, atLeast)
	}
	if requested > s.MaxRange {
		return Range{}, s, errorf(ErrCountTooLarge, "count %d exceeds the limit of %d per request", requested, s.MaxRange)
	}
	if s.Remaining() < uint64(atLeast) {
		if !s.Cycle {
			return Range{}, s, fmt.Errorf("%w: %d remaining, at least %d requested", ErrExhausted, s.Remaining(), atLeast)
		}
		next := s.wrapped()
		if next.Remaining() < uint64(atLeast) {
			return Range{}, s, fmt.Errorf("%w: a full cycle has %d numbers, at least %d requested",
				ErrExhausted, next.Remaining(), atLeast)
		}
		s = next
	}
	n := uint64(requested)
	if share := s.Remaining() / 8; n > share {
		n = max(share, uint64(atLeast))
	}
	r := Range{Lo: s.Next, Count: int64(n), Step: s.Step, SequenceID: s.ID, Generation: s.Generation}
	// The product and sum may wrap, but two's complement arithmetic still gives the correct result,
	// because the true value is between Min and Max.
	if n > s.countAfterNext() {
		s.Next += int64((n - 1) * uint64(s.Step))
		s.Exhausted = true
	} else {
		s.Next += int64(n * uint64(s.Step))
	}
	return r, s, nil
}

// wrapped returns the sequence at the start of its next generation.
func (s Sequence) wrapped() Sequence {
	s.Next = s.Min
	s.Exhausted = false
	if s.Step < 0 {
		s.Next = s.Max
	}
	s.Generation++
	return s
}

// Advance sets the next number to the given value, which must not precede the current position.
func (s Sequence) Advance(to int64) (Sequence, error) {
	if to < s.Min || to > s.Max {
		return s, errorf(ErrOutOfRange, "invalid number %d: must be between %d and %d", to, s.Min, s.Max)
	}
	if s.Exhausted || (s.Step > 0 && to < s.Next) || (s.Step < 0 && to > s.Next) {
		return s, fmt.Errorf("%w from %d to %d", ErrBackward, s.Next, to)
	}
	s.Next = to
	s.Restored = false
	return s, nil
}

// valid verifies that the state is reachable through NewSequence, Alloc and Advance.
func (s *Sequence) valid() error {
	if err := s.Validate(); err != nil {
		return err
	}
	if s.Next < s.Min || s.Next > s.Max || s.Generation == 0 || s.ID == 0 || s.ID > MaxSequenceID {
		return fmt.Errorf("%w: invalid sequence %d: next %d, generation %d", ErrCorrupt, s.ID, s.Next, s.Generation)
	}
	return nil
}
