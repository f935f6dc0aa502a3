package clock

import (
	"context"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coordd/coordd/pkg/client/lease"
)

// Clock provides the current time and timers. Implementations must be safe for concurrent use.
type Clock interface {
	// Now reads both clocks, relative to a fixed origin. Mono never decreases.
	Now() lease.Instant
	// NewTimer returns a timer that fires after d of monotonic time, or immediately if d is not
	// positive.
	NewTimer(d time.Duration) Timer
	// AfterFunc calls f in its own goroutine after d. The timer's channel is nil.
	AfterFunc(d time.Duration, f func()) Timer
}

// Timer is a Clock's equivalent of time.Timer. As in Go 1.23 and later, no stale value is received
// after Stop or Reset.
type Timer interface {
	C() <-chan time.Time
	Reset(d time.Duration) bool
	Stop() bool
}

// Never is the duration of a timer that will be armed later. The client keeps one such timer per
// pending request, from before the request is sent until its response is handled, which lets a test
// clock track pending requests.
const Never time.Duration = math.MaxInt64

// Option converts a Clock to a client.Option. pkg/client sets it, to avoid an import cycle.
var Option func(Clock) any

// System returns the system clock, with its origin at the time of the call.
func System() Clock {
	base := time.Now()
	c := &system{base: base, wall: base.UnixNano()}
	c.forward.Store(&lease.Forward{})
	return c
}

type system struct {
	base    time.Time
	wall    int64
	forward atomic.Pointer[lease.Forward]
	mu      sync.Mutex // serializes updates of forward
}

func (c *system) read() lease.Instant {
	t := time.Now()
	return lease.Instant{Mono: t.Sub(c.base), Wall: time.Duration(t.UnixNano() - c.wall)}
}

func (c *system) Now() lease.Instant {
	old := c.forward.Load()
	f := *old
	at := f.Read(c.read())
	if f == *old {
		return at
	}
	// Another goroutine may have recorded a later time. Read the clock again under the mutex, so
	// that a suspend is not mistaken for a backward step.
	c.mu.Lock()
	defer c.mu.Unlock()
	next := *c.forward.Load()
	at = next.Read(c.read())
	c.forward.Store(&next)
	return at
}

func (c *system) NewTimer(d time.Duration) Timer { return timer{time.NewTimer(d)} }

func (c *system) AfterFunc(d time.Duration, f func()) Timer { return timer{time.AfterFunc(d, f)} }

// IsRealTime reports whether c uses the system's monotonic clock, which advances by itself.
func IsRealTime(c Clock) bool {
	_, ok := c.(interface{ realTime() })
	return ok
}

func (*system) realTime() {}

// CanSuspend reports whether c can be affected by a system suspend, which stops monotonic time and
// timers.
func CanSuspend(c Clock) bool {
	_, never := c.(interface{ NeverSuspends() })
	return !never
}

// UnixMilli returns the wall time in Unix milliseconds. It uses c's UnixMilli method if c has one,
// and the system clock otherwise.
func UnixMilli(c Clock) int64 {
	if w, ok := c.(interface{ UnixMilli() int64 }); ok {
		return w.UnixMilli()
	}
	return time.Now().UnixMilli()
}

type timer struct{ *time.Timer }

func (t timer) C() <-chan time.Time { return t.Timer.C }

// Work notifies a test clock that work has started (n = 1) or finished (n = -1). Virtual time does
// not advance while work is pending, unless that work is waiting for a response on a timer created
// with Never. Call Work before starting a goroutine, so that time cannot advance before the
// goroutine runs.
func Work(c Clock, n int) {
	if w, ok := c.(interface{ Work(n int) }); ok {
		w.Work(n)
	}
}

// Event is a message event that a client reports to a test clock, so that the test server can track
// messages in flight.
type Event uint8

// Message events.
const (
	// Sent means that a request was published.
	Sent Event = iota
	// Received means that a message arrived in the inbox.
	Received
	// Queued means that a response was queued for the requesting goroutine.
	Queued
	// Handled means that a queued response was fully processed or discarded.
	Handled
	// Closed means that the client is closed and reports nothing further.
	Closed
)

// Notify reports n to c if c is a test clock.
func Notify(c Clock, n Event) {
	if w, ok := c.(interface{ Notify(Event) }); ok {
		w.Notify(n)
	}
}

// Sleep blocks until d has passed on c or done is closed.
func Sleep(c Clock, d time.Duration, done <-chan struct{}) {
	t := c.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C():
	case <-done:
	}
}

// WithTimeout is like context.WithTimeoutCause, but uses c. A context deadline is always in system
// time, so with a virtual clock the context's error is Canceled instead of DeadlineExceeded. The
// cause is the same.
func WithTimeout(ctx context.Context, c Clock, d time.Duration, cause error) (context.Context, context.CancelFunc) {
	if IsRealTime(c) {
		return context.WithTimeoutCause(ctx, d, cause)
	}
	inner, cancel := context.WithCancelCause(ctx)
	t := c.AfterFunc(d, func() { cancel(cause) })
	return inner, func() {
		t.Stop()
		cancel(context.Canceled)
	}
}
