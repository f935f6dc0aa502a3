package alloc

import "context"

// Block issues numbers to a single goroutine. It claims them in runs, so most calls need no atomic
// operation. A Block is not safe for concurrent use.
type Block struct {
	v, step int64 // v is the next number to issue
	end     int64 // last number of the run plus step; may wrap around
	n       int64
	run     Run
	_       [88]byte // prevents false sharing between blocks
}

// Run claims up to n consecutive numbers: lo, lo+step, and so on. got is the number claimed. Run
// returns at least one number or an error.
type Run func(ctx context.Context, n int64) (lo, step, got int64, err error)

// NewBlock returns a Block that claims up to n numbers at a time from run. Values of n below 1 are
// treated as 1.
func NewBlock(n int, run Run) *Block { return &Block{n: int64(max(n, 1)), run: run} }

// Block returns a Block that claims up to n numbers at a time from the allocator.
func (a *Allocator) Block(n int) *Block { return NewBlock(n, a.Run) }

// Next returns the block's next number. ctx limits the wait if no number is cached.
func (b *Block) Next(ctx context.Context) (v int64, err error) {
	v = b.v // written this way so that the compiler inlines Next
	b.v += b.step
	if v == b.end {
		v, err = b.more(ctx)
	}
	return
}

func (b *Block) more(ctx context.Context) (int64, error) {
	lo, step, got, err := b.run(ctx, b.n)
	if err != nil {
		// Retry on the next call.
		b.v = b.end
		b.step = 0
		return 0, err
	}
	b.v = lo + step
	b.step = step
	b.end = lo + got*step
	return lo, nil
}
