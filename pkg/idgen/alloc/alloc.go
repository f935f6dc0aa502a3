package alloc

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coordd/coordd/internal/base/stall"
	"github.com/coordd/coordd/pkg/idgen"
)

// ErrClosed is returned when the allocator is closed and has no cached numbers left.
var ErrClosed = errors.New("allocator is closed")

// ErrTooMany is returned when a call requests more than MaxNumbers numbers.
var ErrTooMany = fmt.Errorf("too many numbers requested: the limit is %d per call", MaxNumbers)

// MaxNumbers is the maximum number of values that one call returns (128 MiB).
const MaxNumbers = 1 << 24

// DefaultMaxRange is the maximum range size if Config.MaxRange is not set. It matches the service's
// default.
const DefaultMaxRange = 1_000_000

// Fetch leases a new range of want numbers. The range may be shorter, but its size must not be
// below least. Calls are never concurrent. The context is canceled when the allocator is closed.
type Fetch func(ctx context.Context, want, least int64) (Range, error)

// Config configures an Allocator.
type Config struct {
	Fetch    Fetch
	MaxRange int64 // the service's maximum range size; 0 means DefaultMaxRange
}

// Allocator issues numbers from leased ranges of a sequence. It is safe for concurrent use.
type Allocator struct {
	cur atomic.Pointer[segment] // never nil
	_   [120]byte               // separates cur from the frequently written fields below

	fetch  Fetch
	ctx    context.Context // context for refills
	cancel context.CancelFunc
	wg     sync.WaitGroup

	refilling atomic.Bool // set by compare-and-swap while a refill is in flight; cleared under mu

	mu             sync.Mutex
	spare          *segment      // prefetched segment that follows cur
	changed        chan struct{} // closed when a refill succeeds or fails
	refillsStarted uint64        // number of refills started
	err            error         // error from the last refill; nil after a success
	failed         uint64        // serial number of the refill that set err
	fails          int           // consecutive refill failures
	retryAt        time.Time     // earliest time of the next prefetch
	emptySince     time.Time     // when the numbers ran out; zero while any remain
	retired        int64         // numbers issued from previous segments
	latest         Range         // most recently installed range
	need           int64         // largest count requested by a blocked caller
	size           sizer
	closed         bool
}

// New returns an empty allocator. The first request for a number fetches a range.
func New(cfg Config) *Allocator {
	if cfg.MaxRange <= 0 {
		cfg.MaxRange = DefaultMaxRange
	}
	a := &Allocator{fetch: cfg.Fetch, changed: make(chan struct{}), size: sizer{maxSize: cfg.MaxRange}}
	a.ctx, a.cancel = context.WithCancel(context.Background())
	a.cur.Store(newSegment(Range{Step: 1}, 0))
	return a
}

// Close cancels any refill in flight and waits for it to return. Cached numbers remain available;
// calls that would block return ErrClosed.
func (a *Allocator) Close() {
	a.mu.Lock()
	a.closed = true
	a.mu.Unlock()
	a.cancel()
	a.wg.Wait()
}

// Next returns the next number. It blocks only if no number is cached, and ctx applies only to that
// wait: if a number is cached, Next succeeds even with a canceled context.
func (a *Allocator) Next(ctx context.Context) (int64, error) {
	s := a.cur.Load()
	i := s.used.Add(1)
	if i <= s.fastLimit.Load() {
		return s.lo + (i-1)*s.step, nil
	}
	v, _, err := a.past(ctx, s, i)
	return v, err
}

// Take is like Next but also returns the number's range, which is needed to build IDs. The caller
// must not modify the range.
func (a *Allocator) Take(ctx context.Context) (int64, *Origin, error) {
	s := a.cur.Load()
	i := s.used.Add(1)
	if i <= s.fastLimit.Load() {
		return s.lo + (i-1)*s.step, &s.origin, nil
	}
	return a.past(ctx, s, i)
}

// TakeV8 sets u to the version 8 UUID for the next number.
func (a *Allocator) TakeV8(ctx context.Context, u *idgen.UUID) error {
	s := a.cur.Load()
	i := s.used.Add(1)
	if i <= s.fastLimit.Load() {
		s.origin.V8.Put(u, uint64(s.lo+(i-1)*s.step))
		return nil
	}
	n, from, err := a.past(ctx, s, i)
	if err == nil {
		from.V8.Put(u, uint64(n))
	}
	return err
}

// past is the slow path for claim i in segment s. The claim is beyond fastLimit and may be
// beyond the end of the segment.
func (a *Allocator) past(ctx context.Context, s *segment, i int64) (int64, *Origin, error) {
	for {
		if i > s.fastLimit.Load() {
			a.ahead(s)
		}
		if i <= s.count {
			return s.at(i), &s.origin, nil
		}
		if err := a.advance(ctx, s, 1); err != nil {
			return 0, nil, err
		}
		s = a.cur.Load()
		i = s.used.Add(1)
	}
}

// TryNext returns a cached number without blocking, and starts a refill if one is due. It reports
// false if no number is cached.
func (a *Allocator) TryNext() (int64, bool) {
	for {
		s := a.cur.Load()
		i, got := s.claim(1)
		if got > 0 {
			if i > s.fastLimit.Load() {
				a.ahead(s)
			}
			return s.at(i), true
		}
		if !a.swap(s) {
			a.start(1)
			return 0, false
		}
	}
}

// NextN returns n numbers in sequence order, or ErrTooMany if n exceeds MaxNumbers. On any other
// error, the numbers already claimed are lost.
func (a *Allocator) NextN(ctx context.Context, n int) ([]int64, error) {
	switch {
	case n <= 0:
		return nil, nil
	case n > MaxNumbers:
		return nil, ErrTooMany
	}
	out := make([]int64, 0, n)
	for len(out) < n {
		v, step, got, err := a.Run(ctx, int64(n-len(out)))
		if err != nil {
			return nil, err
		}
		for range got {
			out = append(out, v)
			v += step
		}
	}
	return out, nil
}

// Run claims up to n consecutive numbers: v, v+step, and so on. got is the number claimed. Run
// blocks only if no number is cached.
func (a *Allocator) Run(ctx context.Context, n int64) (v, step, got int64, err error) {
	for {
		s := a.cur.Load()
		i, got := s.claim(n)
		if i+max(got, 1)-1 > s.fastLimit.Load() {
			a.ahead(s)
		}
		if got > 0 {
			return s.at(i), s.step, got, nil
		}
		if err := a.advance(ctx, s, n); err != nil {
			return 0, 0, 0, err
		}
	}
}

// Given returns the count of numbers issued so far.
func (a *Allocator) Given() int64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.markLocked().issued
}

// swap replaces s, which must be exhausted, with the spare segment if s is still current. It
// reports whether the current segment now differs from s.
func (a *Allocator) swap(s *segment) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.swapLocked(s)
}

func (a *Allocator) swapLocked(s *segment) bool {
	if a.cur.Load() != s {
		return true
	}
	if a.spare == nil {
		if a.emptySince.IsZero() {
			a.emptySince = time.Now()
		}
		return false
	}
	a.retired += s.count
	a.emptySince = time.Time{}
	a.cur.Store(a.spare)
	a.spare = nil
	return true
}

// advance blocks until another segment replaces s, which must be exhausted, and starts a refill if
// necessary. It returns only the errors of refills that started after the call, unless an
// earlier refill sets a stall.Limit.
func (a *Allocator) advance(ctx context.Context, s *segment, want int64) error {
	var before uint64
	var limit stall.Limit
	began := time.Now()
	for first := true; ; first = false {
		a.mu.Lock()
		if first {
			before = a.refillsStarted
		}
		if a.swapLocked(s) {
			a.mu.Unlock()
			return nil
		}
		if a.closed {
			a.mu.Unlock()
			return ErrClosed
		}
		if a.err != nil && a.failed > before {
			err := a.err
			a.mu.Unlock()
			return err
		}
		if !first {
			limit = stall.Behind(a.err, began)
		}
		a.need = max(a.need, want)
		changed := a.changed
		a.mu.Unlock()
		a.start(want)
		select {
		case <-changed:
		case <-limit.Expired:
			return limit.Err
		case <-ctx.Done():
			return fmt.Errorf("failed to wait for numbers: %w", context.Cause(ctx))
		}
	}
}

// ahead starts a prefetch if there is no spare segment, the current segment is running low at the
// measured rate, and the backoff after a failed refill has elapsed.
func (a *Allocator) ahead(s *segment) {
	if a.refilling.Load() {
		return
	}
	a.mu.Lock()
	due := a.spare == nil && a.cur.Load() == s && (a.fails == 0 || !time.Now().Before(a.retryAt))
	if due {
		at, used := a.size.due(s.count, a.size.rateAt(a.markLocked())), s.used.Load()
		due = used > at
		if !due {
			s.fastLimit.Store(nextCheck(s.count, used, at))
		}
	}
	a.mu.Unlock()
	if due {
		a.start(1)
	}
}

// start starts a refill unless one is in flight. want is the count of numbers that the caller still
// needs.
func (a *Allocator) start(want int64) {
	if !a.refilling.CompareAndSwap(false, true) {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.closed || a.spare != nil {
		a.refilling.Store(false)
		return
	}
	now := a.markLocked()
	if !a.emptySince.IsZero() {
		now.at = a.emptySince // exclude the time that the allocator was empty from the rate
	}
	rate := a.size.rateAt(now)
	size := a.size.next(rate)
	requested := min(max(size, want, a.need), a.size.maxSize)
	a.need = 0
	a.refillsStarted++
	serial := a.refillsStarted
	a.wg.Go(func() {
		start := time.Now()
		r, err := a.lease(requested)
		a.mu.Lock()
		defer a.mu.Unlock()
		if err == nil {
			if !a.emptySince.IsZero() {
				now = a.markLocked()
			}
			a.size.recordRefill(size, now, time.Since(start))
			a.installLocked(r, rate)
		} else {
			a.failLocked(serial, err)
		}
		close(a.changed)
		a.changed = make(chan struct{})
		a.refilling.Store(false)
	})
}

// markLocked returns the current time and the count of numbers issued so far.
func (a *Allocator) markLocked() mark {
	cur := a.cur.Load()
	return mark{time.Now(), a.retired + min(cur.used.Load(), cur.count)}
}

var (
	errBadRange       = errors.New("service returned an invalid range")
	errDuplicateRange = errors.New("service returned numbers that were already leased")
)

// leaseAttempts limits the requests per refill when responses contain previously leased numbers.
const leaseAttempts = 3

// lease fetches a range that comes after all installed ranges. It discards any other range as a
// late or duplicate response, because its numbers may already have been issued.
func (a *Allocator) lease(requested int64) (Range, error) {
	for attempt := 1; ; attempt++ {
		r, err := a.fetch(a.ctx, requested, 1)
		switch {
		case err != nil:
			return Range{}, err
		case !r.valid():
			return Range{}, fmt.Errorf("range with count %d, start %d and step %d: %w",
				r.Count, r.Lo, r.Step, errBadRange)
		case r.after(a.latest): // only refills modify latest
			return r, nil
		case attempt == leaseAttempts:
			return Range{}, fmt.Errorf("range starting at %d: %w", r.Lo, errDuplicateRange)
		}
	}
}

// installLocked installs r as the spare segment. rate is the consumption rate when r was requested.
// The first caller to find cur exhausted swaps the spare in.
func (a *Allocator) installLocked(r Range, rate float64) {
	a.err = nil
	a.fails = 0
	a.latest = r
	a.spare = newSegment(r, nextCheck(r.Count, 0, a.size.due(r.Count, rate)))
	cur := a.cur.Load()
	if cur.left() == 0 {
		a.swapLocked(cur)
		return
	}
	cur.fastLimit.Store(cur.count) // no refill is due before cur runs out
}

// failLocked records a failed refill. The next prefetch is delayed until the backoff has elapsed
// and more numbers have been consumed, so that most calls still avoid reading the clock.
func (a *Allocator) failLocked(serial uint64, err error) {
	if a.closed {
		err = ErrClosed
	}
	a.err = err
	a.failed = serial
	a.fails++
	a.retryAt = time.Now().Add(min(time.Second, 10*time.Millisecond<<min(a.fails, 10)))
	cur := a.cur.Load()
	cur.fastLimit.Store(min(cur.count, cur.used.Load()+cur.left()/64))
}
