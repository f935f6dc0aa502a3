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
	// earlyBackoff is the longest backoff after a request that came too early for another window.
	earlyBackoff = 100 * time.Millisecond
	// firstRetry and longestRetry are between questions that came to nothing.
	firstRetry, longestRetry = 100 * time.Millisecond, time.Second
)

// windows is what a source knows of its windows, and of how it comes by the next one: one request at a time.
type windows struct {
	mu       sync.Mutex
	newest   *rectangle    // the spare one, or else the current one
	spare    *rectangle    // what follows the current one; nil: none
	last     int64         // the millisecond of the last ID of rectangles that are over
	parked   int           // calls that wait
	inFlight bool          // a request is under way
	begun    uint64        // requests so far
	err      error         // of the last one, nil after a good one
	failed   uint64        // which one that was
	fails    int           // in a row
	backoff  time.Duration // monotonic: until when there is no request
	timer    clock.Timer   // calls tick; nil until it is set first
	changed  chan struct{} // closed when a request ends
	closed   bool
	unused   int64 // once closed: the millisecond after the last ID

	seen   int64         // the current rectangle's state when it was looked at last
	usedAt time.Duration // monotonic: when that was another one than before
}

// half is called past half of a rectangle.
func (s *Source) half(r *rectangle) {
	s.windows.mu.Lock()
	defer s.windows.mu.Unlock()
	r.soft.Store(r.limit) // to be told once is enough
	if s.cur.Load() == r {
		s.stepLocked()
	}
}

func (s *Source) tick() {
	s.windows.mu.Lock()
	defer s.windows.mu.Unlock()
	s.stepLocked()
}

// stepLocked does what is due: it goes on to the spare window, has another one leased, or sets the timer for either.
func (s *Source) stepLocked() {
	w, r, now := &s.windows, s.cur.Load(), s.clock.Now()
	if state := r.state.Load(); state != w.seen || w.parked > 0 {
		w.seen, w.usedAt = state, now.Mono
	}
	if w.closed || now.Mono-w.usedAt >= s.idle || s.forgotten != nil && s.forgotten() {
		return
	}
	if w.spare != nil {
		if r.raise(now.Mono); !r.over() {
			w.seen = r.state.Load()
			s.timerLocked(r.Start + r.Span() - now.Mono)
			return
		}
		s.swapLocked(r)
		r = s.cur.Load()
	}
	due := r.Start + r.Span()/2
	if w.parked > 0 || r.state.Load() >= r.limit/2 {
		due = 0
	}
	switch wait := max(due, s.readyLocked()) - now.Mono; {
	case w.inFlight:
	case wait > 0:
		s.timerLocked(wait)
	default:
		w.inFlight = true
		w.begun++
		clock.Work(s.clock, 1)
		s.wg.Go(func() {
			defer clock.Work(s.clock, -1)
			s.refill()
		})
	}
}

// readyLocked returns when the service gives another window at the earliest: half of the last one after that one, and not
// more than one ahead of time.
func (s *Source) readyLocked() time.Duration {
	n := s.windows.newest
	if n.Lease == 0 {
		return s.windows.backoff
	}
	return max(s.windows.backoff, n.Sent.Mono+n.Span()/2, n.Start)
}

func (s *Source) timerLocked(d time.Duration) {
	if s.windows.timer == nil {
		s.windows.timer = s.clock.AfterFunc(d, s.tick)
		return
	}
	s.windows.timer.Reset(d)
}

// refill leases a window.
func (s *Source) refill() {
	w := &s.windows
	w.mu.Lock()
	last, serial := w.newest.Window, w.begun
	w.mu.Unlock()
	var l Window
	var err error
	if last.Lease != 0 {
		l, err = s.lessor.Lease(s.ctx, &last)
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
		w.err, w.backoff = nil, now+min(earlyBackoff, l.Span()/10)
	case l.Lease < last.Lease, l.Lease == last.Lease && (l.Lo < last.Hi || l.Worker != last.Worker):
		err = errOld
	default:
		w.err, w.fails, w.backoff = nil, 0, 0
		w.spare = newRectangle(s.layout, l)
		w.newest = w.spare
	}
	if err != nil {
		w.err, w.failed = err, serial
		w.backoff = now + jitter(min(longestRetry, firstRetry<<min(w.fails, 10)))
		w.fails++
	}
	close(w.changed)
	w.changed = make(chan struct{})
	s.stepLocked()
}

// drop leaves out what is left of a rectangle: it is of another time.
func (s *Source) drop(r *rectangle) {
	s.windows.mu.Lock()
	defer s.windows.mu.Unlock()
	if !r.dropped {
		r.dropped = true
		s.windows.last = max(s.windows.last, r.drop())
	}
}

// swap goes on to the window after r, which must be over, and reports whether there is one. It sees to it that there will be.
func (s *Source) swap(r *rectangle) bool {
	s.windows.mu.Lock()
	defer s.windows.mu.Unlock()
	s.windows.usedAt = s.clock.Now().Mono
	ok := s.swapLocked(r)
	s.stepLocked()
	return ok
}

func (s *Source) swapLocked(r *rectangle) bool {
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
	n.raiseTo(w.last + 1) // it may be of another worker, and earlier
	w.spare, w.seen = nil, n.state.Load()
	s.cur.Store(n)
	return true
}

// Ready returns nil when there is a window, as Next does when there is an ID.
func (s *Source) Ready(ctx context.Context) error {
	if r := s.cur.Load(); r.over() {
		return s.advance(ctx, r)
	}
	return nil
}

// advance returns nil when there is a window after r, which must be over. It waits until then. A request that began before
// the call may fail without harm to it: it is told of later ones alone.
func (s *Source) advance(ctx context.Context, r *rectangle) error {
	w := &s.windows
	timer := s.clock.NewTimer(s.wait + s.wait/10) // a session that can't be opened is told of by then
	defer timer.Stop()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.parked++
	defer func() { w.parked-- }()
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

// End ends everything but the lease, of which it returns the last window; nil: there is none, or the source has ended before.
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

// UnusedFrom returns a millisecond that is later than every ID of the source. Call it after End.
func (s *Source) UnusedFrom() int64 {
	s.windows.mu.Lock()
	defer s.windows.mu.Unlock()
	return s.windows.unused
}

// Worker returns the worker of the newest window.
func (s *Source) Worker() int {
	s.windows.mu.Lock()
	defer s.windows.mu.Unlock()
	return int(s.windows.newest.Worker)
}

// jitter returns d ± a half, so that those who failed together do not come back together.
func jitter(d time.Duration) time.Duration { return d/2 + rand.N(d) }
