package client

import (
	"context"
	"errors"
	"fmt"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/pkg/idgen/alloc"
)

// Sequence issues the numbers of a named sequence, each at most once across the cluster.
//
// Unless the sequence is [Strict], the client leases ranges and issues numbers from them without a
// request. Numbers from different clients therefore interleave, and a client that exits leaves a
// gap of at most two ranges. Each range covers 20 seconds at the current rate, with at least 64 and
// at most [MaxRange] numbers. At a steady rate below MaxRange per 12 seconds, calls neither block
// nor fail during a 10-second leader outage.
//
// Its methods may return an *[Error] with these codes, among others:
//
//   - SEQ_EXHAUSTED: no numbers are left.
//   - SEQ_NOT_FOUND: the sequence was deleted.
//   - RESTORED: the sequence was restored from a backup, and an operator has not yet set its next
//     number.
type Sequence struct {
	name    string
	purpose coorddv1.Purpose // ranges are never shared between purposes
	cycle   bool
	set     *sequenceSet
	ranges  *alloc.Allocator // nil if strict
	strict  *strictQueue     // nil unless strict
}

// Range is a run of Count numbers: Lo, Lo+Step, Lo+2*Step, and so on.
type Range = alloc.Range

// SequenceOption sets a creation parameter of a sequence.
type SequenceOption func(*coorddv1.SequenceCreateRequest)

// Strict makes the sequence issue numbers in call order across all clients. Each call then needs a
// request, although concurrent calls share one.
func Strict() SequenceOption {
	return func(r *coorddv1.SequenceCreateRequest) { r.Order = coorddv1.Order_STRICT }
}

// MaxRange limits how many numbers a client may lease in one request. The default is 1,000,000.
func MaxRange(n int64) SequenceOption {
	return func(r *coorddv1.SequenceCreateRequest) { r.MaxRange = &n }
}

// Min sets the smallest number. The default is 1.
func Min(n int64) SequenceOption { return func(r *coorddv1.SequenceCreateRequest) { r.Min = &n } }

// Max sets the largest number. The default is 2^63-1.
func Max(n int64) SequenceOption { return func(r *coorddv1.SequenceCreateRequest) { r.Max = &n } }

// Step sets the increment. A negative step makes the sequence descend. The default is 1.
func Step(n int64) SequenceOption { return func(r *coorddv1.SequenceCreateRequest) { r.Step = &n } }

// Start sets the first number. The default is the minimum, or the maximum for a descending
// sequence.
func Start(n int64) SequenceOption { return func(r *coorddv1.SequenceCreateRequest) { r.Start = &n } }

// Cycle makes the sequence wrap around when it is exhausted, so its numbers repeat.
func Cycle() SequenceOption { return func(r *coorddv1.SequenceCreateRequest) { r.Cycle = true } }

// Sequence returns the named sequence, creating it if it does not exist. If options are given for
// an existing sequence, they must match those it was created with; otherwise the call fails with
// code SEQ_CONFLICT. Calls with the same name share their leased ranges, which remain valid after
// the session expires.
func (p *primitives) Sequence(ctx context.Context, name string, opts ...SequenceOption) (*Sequence, error) {
	return p.sequences.get(ctx, name, coorddv1.Purpose_NUMBER, opts)
}

// Name returns the sequence's name.
func (q *Sequence) Name() string { return q.name }

// Next returns the next number. If a leased number is available, Next costs about one atomic
// addition and ignores ctx. Otherwise ctx bounds the wait for the service.
func (q *Sequence) Next(ctx context.Context) (int64, error) {
	if q.ranges == nil {
		return q.strictOne(ctx)
	}
	n, err := q.ranges.Next(ctx)
	if err != nil {
		return 0, q.wrap(err)
	}
	return n, nil
}

// TryNext returns a number if one is available without a request. It always returns false for a
// strict sequence.
func (q *Sequence) TryNext() (int64, bool) {
	if q.ranges == nil {
		return 0, false
	}
	return q.ranges.TryNext()
}

// NextN returns n numbers in sequence order. It fails with code COUNT_TOO_LARGE if n exceeds
// 16,777,216. On error it returns no numbers, and any that were already allocated become a gap.
func (q *Sequence) NextN(ctx context.Context, n int) ([]int64, error) {
	if err := checkCount(n); err != nil {
		return nil, q.wrap(err)
	}
	var ns []int64
	var err error
	if q.ranges == nil {
		ns, err = q.strict.allocate(ctx, n)
	} else {
		ns, err = q.ranges.NextN(ctx, n)
	}
	if err != nil {
		return nil, q.wrap(err)
	}
	return ns, nil
}

// checkCount validates the count passed to NextN.
func checkCount(n int) error {
	switch {
	case n < 0:
		return localError(coorddv1.CodeBadRequest, "invalid count %d: must not be negative", n)
	case n > alloc.MaxNumbers:
		return localError(coorddv1.CodeCountTooLarge, "invalid count %d: must be at most %d", n, alloc.MaxNumbers)
	}
	return nil
}

// Reserve allocates a contiguous range of exactly n numbers from the service, bypassing the leased
// ranges. It fails with code COUNT_TOO_LARGE if n exceeds the sequence's [MaxRange]. The numbers
// are never used for UUIDs.
func (q *Sequence) Reserve(ctx context.Context, n int64) (Range, error) {
	if n < 1 {
		return Range{}, q.wrap(localError(coorddv1.CodeBadRequest, "invalid count %d: must be at least 1", n))
	}
	r, err := q.lease(ctx, n, n)
	if err != nil {
		return Range{}, q.wrap(err)
	}
	return r, nil
}

func (q *Sequence) strictOne(ctx context.Context) (int64, error) {
	ns, err := q.strict.allocate(ctx, 1)
	if err != nil {
		return 0, q.wrap(err)
	}
	return ns[0], nil
}

func (q *Sequence) wrap(err error) error {
	if errors.Is(err, alloc.ErrClosed) {
		err = ErrClosed
	}
	return fmt.Errorf("sequence %q: %w", q.name, err)
}

// Block issues a sequence's numbers to a single goroutine from a private range. It is faster than
// [Sequence.Next], especially under contention, and is not safe for concurrent use. The context
// passed to its Next method bounds the wait if no number is available.
type Block = alloc.Block

// Block returns a [Block] that takes up to n numbers at a time from q. For a strict sequence it
// takes one at a time.
func (q *Sequence) Block(n int) *Block { return alloc.NewBlock(n, q.nextRange) }

// nextRange takes a contiguous range of up to n numbers.
func (q *Sequence) nextRange(ctx context.Context, n int64) (lo, step, got int64, err error) {
	if q.ranges == nil {
		lo, err = q.strictOne(ctx)
		return lo, 0, 1, err
	}
	if lo, step, got, err = q.ranges.Run(ctx, n); err != nil {
		err = q.wrap(err)
	}
	return lo, step, got, err
}

// This package must inline Block.Next itself, or the compiler does not export it for inlining in
// other packages.
var _ = func(ctx context.Context, b *Block) (int64, error) { return b.Next(ctx) }
