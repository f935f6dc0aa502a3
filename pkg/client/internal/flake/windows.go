package flake

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/coordd/coordd/pkg/client/internal/clock"
)

const (
	// earlyBackoff is the maximum backoff after a window request that the service declined as
	// premature.
	earlyBackoff = 100 * time.Millisecond
	// firstRetry and longestRetry bound the backoff after a failed request.
	firstRetry, longestRetry = 100 * time.Millisecond, time.Second
)

// windows tracks a source's windows and lease requests. At most one request is in flight at a time.
type windows struct {
	mu       sync.Mutex
	newest   *activeWindow // the spare window if any, otherwise the current one
	spare    *activeWindow // the next window, or nil
	last     int64         // timestamp of the last ID from finished windows
	waiters  int
	inFlight bool          // a lease request is in flight
	begun    uint64        // number of requests started
	err      error         // error of the last request; nil after a success
	failed   uint64        // serial number of the request that set err
	fails    int           // consecutive failures
	backoff  time.Duration // monotonic time before which no request is sent
	timer    clock.Timer   // calls tick; created lazily
	changed  chan struct{} // closed when a request completes
	closed   bool
	unused   int64 // set by End: the millisecond after the last ID

	seen   int64         // state of the current window at the last check
	usedAt time.Duration // monotonic time at which seen last changed
}

func (s *Source) handleHalfUsed(r *activeWindow) {
	s.windows.mu.Lock()
	defer s.windows.mu.Unlock()
	r.fastLimit.Store(r.limit) // trigger only once
	if s.cur.Load() == r {
		s.stepLocked()
	}
}

func (s *Source) tick() {
	s.windows.mu.Lock()
	defer s.windows.mu.Unlock()
	s.stepLocked()
}

// stepLocked switches to the spare window or leases the next one if either is due, and otherwise
// arms the timer.
func (s *Source) stepLocked() {
	w := &s.windows
	r := s.cur.Load()
	now := s.clock.Now()
	if state := r.state.Load(); state != w.seen || w.waiters > 0 {
		w.seen = state
		w.usedAt = now.Mono
	}
	if w.closed || now.Mono-w.usedAt >= s.idle || s.forgotten != nil && s.forgotten() {
		return
	}
	if w.spare != nil {
		r.raise(now.Mono)
		if !r.exhausted() {
			w.seen = r.state.Load()
			s.timerLocked(r.Start + r.Span() - now.Mono)
			return
		}
		s.swapLocked(r)
		r = s.cur.Load()
	}
	due := r.Start + r.Span()/2
	if w.waiters > 0 || r.state.Load() >= r.limit/2 {
		due = 0
	}
	ready := s.readyLocked()
	extend := s.lessor.Lease
	if ready > now.Mono && r.exhausted() && s.growingLocked() {
		ready = s.readyEarlyLocked()
		extend = s.leaseEarly
	}
	switch wait := max(due, ready) - now.Mono; {
	case w.inFlight:
	case wait > 0:
		s.timerLocked(wait)
	default:
		w.inFlight = true
		w.begun++
		clock.Work(s.clock, 1)
		s.wg.Go(func() {
			defer clock.Work(s.clock, -1)
			s.refill(extend)
		})
	}
}

// readyLocked returns the earliest time at which the service grants another window: half a window
// after the last request, and at most one window in advance.
func (s *Source) readyLocked() time.Duration {
	n := s.windows.newest
	if n.Lease == 0 {
		return s.windows.backoff
	}
	return max(s.windows.backoff, n.Sent.Mono+n.Span()/2, n.Start)
}

// readyEarlyLocked is readyLocked for a burst. Short windows follow each other immediately. The
// first full window waits, which limits how far the IDs run ahead of the clock.
func (s *Source) readyEarlyLocked() time.Duration {
	n := s.windows.newest
	if 2*n.Span() < s.fullSpan {
		return s.windows.backoff
	}
	return max(s.windows.backoff, n.Sent.Mono+n.Span()/2)
}

// Growing reports whether the source has a lease whose windows are still short.
func (s *Source) Growing() bool {
	s.windows.mu.Lock()
	defer s.windows.mu.Unlock()
	return s.growingLocked()
}

func (s *Source) growingLocked() bool {
	n := s.windows.newest
	return n.Lease != 0 && n.Span() < s.fullSpan
}

func (s *Source) timerLocked(d time.Duration) {
	if s.windows.timer == nil {
		s.windows.timer = s.clock.AfterFunc(d, s.tick)
		return
	}
	s.windows.timer.Reset(d)
}

// refill leases a window.
func (s *Source) refill(extend func(context.Context, *Window) (Window, error)) {
	w := &s.windows
	w.mu.Lock()
	last, serial := w.newest.Window, w.begun
	w.mu.Unlock()
	var l Window
	var err error
	if last.Lease != 0 {
		l, err = extend(s.ctx, &last)
	}
	if last.Lease == 0 || errors.Is(err, ErrLost) {
		l, err = s.lessor.Lease(s.ctx, nil)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.inFlight = false
	now := s.clock.Now().Mono
	switch {
	case err != nil:
	case l.Lease == last.Lease && l.Hi == last.Hi && l.Worker == last.Worker:
		w.err = nil
		w.backoff = now + min(earlyBackoff, l.Span()/10)
	case l.Lease < last.Lease, l.Lease == last.Lease && (l.Lo < last.Hi || l.Worker != last.Worker):
		err = errStaleWindow
	default:
		w.err = nil
		w.fails = 0
		w.backoff = 0
		w.spare = newActiveWindow(s.layout, l)
		w.newest = w.spare
	}
	if err != nil {
		w.err = err
		w.failed = serial
		w.backoff = now + jitter(min(longestRetry, firstRetry<<min(w.fails, 10)))
		w.fails++
	}
	close(w.changed)
	w.changed = make(chan struct{})
	s.stepLocked()
}

// drop discards the unused IDs of an outdated window.
func (s *Source) drop(r *activeWindow) {
	s.windows.mu.Lock()
	defer s.windows.mu.Unlock()
	if !r.dropped {
		r.dropped = true
		s.windows.last = max(s.windows.last, r.drop())
	}
}

// swap switches from the exhausted window r to the next one, and reports whether one was available.
// If not, it schedules a lease request.
func (s *Source) swap(r *activeWindow) bool {
	s.windows.mu.Lock()
	defer s.windows.mu.Unlock()
	s.windows.usedAt = s.clock.Now().Mono
	ok := s.swapLocked(r)
	s.stepLocked()
	return ok
}

func (s *Source) swapLocked(r *activeWindow) bool {
	w := &s.windows
	if s.cur.Load() != r {
		return true
	}
	if w.spare == nil || w.closed {
		return false
	}
	n := w.spare
	if !r.dropped {
		w.last = max(w.last, r.lastMilli())
	}
	n.state.Store(r.stepAfter(r.state.Load()) - 1)
	n.raiseTo(w.last + 1) // the new window may belong to another worker and start earlier
	w.spare = nil
	w.seen = n.state.Load()
	s.cur.Store(n)
	return true
}

// Ready blocks like Next until a window is available, but does not consume an ID.
func (s *Source) Ready(ctx context.Context) error {
	if r := s.cur.Load(); r.exhausted() {
		return s.advance(ctx, r)
	}
	return nil
}

// advance blocks until a new window replaces the exhausted window r. It returns a lease request's
// error only if that request started after advance was called.
func (s *Source) advance(ctx context.Context, r *activeWindow) error {
	w := &s.windows
	// Wait slightly longer, so that a failure to open a session is reported instead of a timeout.
	timer := s.clock.NewTimer(s.wait + s.wait/10)
	defer timer.Stop()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.waiters++
	defer func() { w.waiters-- }()
	for before := w.begun; ; {
		s.stepLocked()
		switch {
		case s.swapLocked(r):
			s.stepLocked()
			return nil
		case w.closed:
			return ErrClosed
		case w.err != nil && w.failed > before:
			return w.err
		}
		changed := w.changed
		w.mu.Unlock()
		var err error
		select {
		case <-changed:
		case <-timer.C():
			err = ErrTimeout
		case <-ctx.Done():
			err = ErrCancelled
		}
		w.mu.Lock()
		if err != nil {
			return err
		}
	}
}

// End stops the source without releasing its lease, and returns the lease's last window. It returns
// nil if the source has no lease or was already stopped.
func (s *Source) End() *Window {
	w := &s.windows
	w.mu.Lock()
	if w.closed {
		w.mu.Unlock()
		return nil
	}
	w.closed = true
	w.unused = max(w.last, s.cur.Load().drop()) + 1
	if w.timer != nil {
		w.timer.Stop()
	}
	close(w.changed)
	w.changed = make(chan struct{})
	w.mu.Unlock()
	s.cancel()
	s.wg.Wait()
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.newest.Lease == 0 {
		return nil
	}
	return &w.newest.Window
}

// UnusedFrom returns a millisecond that is greater than the timestamp of every ID that the source
// issued. Call it after End.
func (s *Source) UnusedFrom() int64 {
	s.windows.mu.Lock()
	defer s.windows.mu.Unlock()
	return s.windows.unused
}

// Worker returns the worker ID of the newest window.
func (s *Source) Worker() int {
	s.windows.mu.Lock()
	defer s.windows.mu.Unlock()
	return int(s.windows.newest.Worker)
}

// jitter returns d ± 50%, to spread out the retries of clients that failed at the same time.
func jitter(d time.Duration) time.Duration { return d/2 + rand.N(d) }
