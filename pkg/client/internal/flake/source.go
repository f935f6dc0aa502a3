package flake

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coordd/coordd/pkg/client/internal/clock"
	"github.com/coordd/coordd/pkg/client/internal/coarseclock"
	"github.com/coordd/coordd/pkg/client/lease"
	"github.com/coordd/coordd/pkg/idgen"
)

// Lessor leases windows from one pool. A Source never calls it concurrently.
type Lessor interface {
	// Lease returns the window that follows last in the same lease, or last itself if it is too
	// early for the next one. If last is nil, Lease acquires a new worker ID. It returns [ErrLost]
	// if the lease has expired.
	Lease(ctx context.Context, last *Window) (Window, error)
}

// Errors returned by a Source. A Source also propagates errors from its Lessor.
var (
	// ErrLost is returned by a Lessor when a lease has expired.
	ErrLost = errors.New("worker lease was lost")
	// ErrClosed is returned after End.
	ErrClosed = errors.New("ID source is closed")
	// ErrTimeout means that no window was granted within Config.Wait.
	ErrTimeout = errors.New("timed out waiting for a window")
	// ErrCancelled means that the caller's context was done before a window was granted.
	ErrCancelled   = errors.New("canceled while waiting for a window")
	errStaleWindow = errors.New("service returned a window that it had already leased")
)

// Config configures a Source.
type Config struct {
	Layout Layout
	Clock  clock.Clock
	Spawn  coarseclock.Spawn
	Lessor Lessor
	Wait   time.Duration // maximum time that a call waits for a window
	// FullSpan is the length to which windows grow, or 0 if they do not grow.
	FullSpan time.Duration
	// LeaseEarly replaces Lessor.Lease if callers exhaust a window that is shorter than FullSpan
	// before the next window is due.
	LeaseEarly func(ctx context.Context, last *Window) (Window, error)
	// Idle is how long the source keeps renewing its lease after issuing its last ID. If 0, it
	// defaults to the service's default window length.
	Idle time.Duration
	// Forgotten, if not nil, reports whether callers no longer reference the source. If so, lease
	// renewal stops.
	Forgotten func() bool
}

// Source generates IDs. It is safe for concurrent use.
type Source struct {
	cur    atomic.Pointer[activeWindow] // never nil
	_      [56]byte
	ticker coarseclock.Ticker

	layout Layout
	clock  clock.Clock
	wait   time.Duration
	lessor Lessor
	ctx    context.Context // for lease requests
	cancel context.CancelFunc
	wg     sync.WaitGroup

	idle       time.Duration
	forgotten  func() bool
	fullSpan   time.Duration
	leaseEarly func(context.Context, *Window) (Window, error)

	windows windows

	// Used only by the ticker's goroutine.
	seenWindow *activeWindow
	seen       int64 // state of seenWindow after the last tick
	counted    int64 // IDs issued up to the last tick
}

// New returns a Source that has no window yet. The first ID request leases one.
func New(cfg Config) *Source {
	s := &Source{layout: cfg.Layout, clock: cfg.Clock, wait: cfg.Wait, lessor: cfg.Lessor,
		idle: cmp.Or(cfg.Idle, time.Duration(idgen.DefaultWindow)), forgotten: cfg.Forgotten,
		fullSpan: cfg.FullSpan, leaseEarly: cfg.LeaseEarly}
	s.ticker.Init(cfg.Clock, cfg.Spawn, s.onTick, func() int64 { return s.counted })
	s.ctx, s.cancel = context.WithCancel(context.Background())
	none := newActiveWindow(cfg.Layout, Window{Lo: idgen.Epoch, Hi: idgen.Epoch})
	none.state.Store(rand.Int64N(1 << cfg.Layout.StepBits)) // spreads the IDs of short-lived sources
	s.windows.newest = none
	s.windows.changed = make(chan struct{})
	s.cur.Store(none)
	return s
}

// Next returns the next ID. It blocks only if the window is exhausted or has elapsed, until ctx is
// done or Config.Wait expires.
func (s *Source) Next(ctx context.Context) (int64, error) {
	if s.ticker.On() {
		r := s.cur.Load()
		v := r.state.Add(1)
		if v < r.fastLimit.Load() {
			return r.id(v), nil
		}
		if v < r.limit {
			s.handleHalfUsed(r)
			return r.id(v), nil
		}
	}
	for {
		id, r, ok := s.issue()
		if ok {
			return id, nil
		}
		if err := s.advance(ctx, r); err != nil {
			return 0, err
		}
	}
}

// TryNext returns an ID if one is available without blocking. It starts leasing the next window if
// that is due.
func (s *Source) TryNext() (int64, bool) {
	for {
		id, r, ok := s.issue()
		if ok || !s.swap(r) {
			return id, ok
		}
	}
}

// issue reads the clock and takes an ID from the current window, unless the window is exhausted.
func (s *Source) issue() (int64, *activeWindow, bool) {
	r, now := s.cur.Load(), s.clock.Now()
	s.ticker.RecordRead(now.Mono)
	s.syncToClock(r, now)
	if r.exhausted() { // a failed attempt would skip a step
		return 0, r, false
	}
	v := r.state.Add(1)
	if v >= r.limit {
		return 0, r, false
	}
	if v >= r.fastLimit.Load() {
		s.handleHalfUsed(r)
	}
	return r.id(v), r, true
}

// syncToClock advances a window to the current millisecond.
func (s *Source) syncToClock(r *activeWindow, now lease.Instant) {
	r.raise(now.Mono)
	if r.elapsedByWallClock(now) && !r.exhausted() {
		s.drop(r)
	}
}

// onTick advances the current window on behalf of callers that do not read the clock.
func (s *Source) onTick() {
	r := s.cur.Load()
	if r != s.seenWindow {
		s.seenWindow = r
		s.seen = -1
	}
	s.counted += max(0, r.state.Load()-s.seen)
	s.syncToClock(r, s.clock.Now())
	s.seen = r.state.Load()
}
