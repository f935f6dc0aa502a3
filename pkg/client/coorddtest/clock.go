package coorddtest

import (
	"math"
	"sync"
	"time"

	"github.com/coordd/coordd/pkg/client/internal/clock"
	"github.com/coordd/coordd/pkg/client/lease"
)

// timeline holds the virtual time, which advances only when moved explicitly, and the timers of all
// clients. The timer states indicate whether each client is idle.
type timeline struct {
	base time.Time // wall time at virtual time 0

	mu      sync.Mutex
	now     time.Duration
	changes uint64 // number of timer operations
	polls   uint64 // number of idleness checks
	running int    // number of running AfterFunc callbacks
	timers  map[*timer]struct{}
}

func newTimeline() *timeline {
	base := time.Now()
	if currentBubble() != "" && base.Year() < 2026 { // IDs cannot represent synctest's year 2000
		base = base.AddDate(2026-base.Year(), 0, 0)
	}
	return &timeline{base: base, timers: make(map[*timer]struct{})}
}

func (t *timeline) read() time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.now
}

// wallAt returns the wall time at the given virtual time.
func (t *timeline) wallAt(now time.Duration) time.Time { return t.base.Add(now) }
func (t *timeline) wall() time.Time                    { return t.wallAt(t.read()) }

func (t *timeline) poll() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.polls++
}

// next returns the earliest deadline, no later than limit, of an armed timer whose client is not
// paused.
func (t *timeline) next(limit time.Duration) (due time.Duration, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	due = limit
	for x := range t.timers {
		if x.state == armed && !x.k.paused && x.due <= due {
			due, ok = x.due, true
		}
	}
	return due, ok
}

// moveTo advances time to now and fires the timers that are due.
func (t *timeline) moveTo(now time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.now = max(t.now, now)
	t.fireLocked()
}

func (t *timeline) fireLocked() {
	for x := range t.timers {
		if x.state == armed && !x.k.paused && x.due <= t.now {
			x.fireLocked()
		}
	}
}

// clientClock is the clock of one client. It follows the timeline, and is frozen while the client
// is paused.
type clientClock struct {
	t      *timeline
	paused bool
	at     time.Duration // frozen time while paused
	work   int           // unfinished work items (see clock.Work)

	// Message counts reported by the client.
	sent, received uint64
	unhandled      int // responses delivered but not yet handled
	closed         bool
}

func (t *timeline) clock() *clientClock { return &clientClock{t: t} }

func (k *clientClock) nowLocked() time.Duration {
	if k.paused {
		return k.at
	}
	return k.t.now
}

// Now implements clock.Clock.
func (k *clientClock) Now() lease.Instant {
	k.t.mu.Lock()
	defer k.t.mu.Unlock()
	now := k.nowLocked()
	return lease.Instant{Mono: now, Wall: now}
}

// NeverSuspends makes clock.CanSuspend return false: after a pause, the wall and monotonic clocks
// advance by the same amount.
func (k *clientClock) NeverSuspends() {}

// UnixMilli returns the virtual wall time for clock.UnixMilli.
func (k *clientClock) UnixMilli() int64 {
	k.t.mu.Lock()
	defer k.t.mu.Unlock()
	return k.t.base.Add(k.nowLocked()).UnixMilli()
}

func (k *clientClock) pause() {
	k.t.mu.Lock()
	defer k.t.mu.Unlock()
	k.paused = true
	k.at = k.t.now
}

// resume unfreezes the clock and fires its overdue timers.
func (k *clientClock) resume() {
	k.t.mu.Lock()
	defer k.t.mu.Unlock()
	k.paused = false
	k.t.fireLocked()
}

// Work records a call of clock.Work.
func (k *clientClock) Work(n int) {
	k.t.mu.Lock()
	defer k.t.mu.Unlock()
	if n != 0 {
		k.work += n
		k.t.changes++
	}
}

// Notify records a call of clock.Notify.
func (k *clientClock) Notify(n clock.Event) {
	k.t.mu.Lock()
	defer k.t.mu.Unlock()
	k.t.changes++
	switch n {
	case clock.Sent:
		k.sent++
	case clock.Received:
		k.received++
	case clock.Queued:
		k.unhandled++
	case clock.Handled:
		k.unhandled--
	case clock.Closed:
		k.closed = true
	}
}

// reconnected resets the message counts after a reconnect, to discount messages lost with the
// old connection.
func (k *clientClock) reconnected(m messages) {
	k.t.mu.Lock()
	defer k.t.mu.Unlock()
	k.sent = m.arrived
	k.received = m.responses
}

// NewTimer implements clock.Clock.
func (k *clientClock) NewTimer(d time.Duration) clock.Timer {
	x := &timer{k: k, ch: make(chan time.Time, 1), request: d == clock.Never}
	x.start(d)
	return x
}

// AfterFunc implements clock.Clock.
func (k *clientClock) AfterFunc(d time.Duration, f func()) clock.Timer {
	x := &timer{k: k, f: f}
	x.start(d)
	return x
}

type timerState uint8

const (
	stopped timerState = iota
	armed
	fired // fired, and not reset or stopped since
)

// timer implements clock.Timer.
type timer struct {
	k         *clientClock
	f         func()
	ch        chan time.Time
	request   bool   // belongs to a pending request; stopped when the response is handled
	createdAt uint64 // timeline.changes at creation

	state       timerState
	due         time.Duration
	firedAt     uint64 // timeline.changes when the timer fired
	firedAtPoll uint64 // timeline.polls when the timer fired
}

func (x *timer) start(d time.Duration) {
	t := x.k.t
	t.mu.Lock()
	defer t.mu.Unlock()
	x.createdAt = t.changes + 1
	x.setLocked(d)
}

func (x *timer) setLocked(d time.Duration) {
	t := x.k.t
	t.changes++
	now := x.k.nowLocked()
	x.due = now + min(max(d, 0), math.MaxInt64-now)
	x.state = armed
	t.timers[x] = struct{}{}
	if x.due <= now && !x.k.paused {
		x.fireLocked()
	}
}

func (x *timer) fireLocked() {
	t := x.k.t
	t.changes++
	x.firedAt = t.changes
	if x.f == nil {
		x.state = fired
		x.firedAtPoll = t.polls
		x.ch <- t.base.Add(t.now) // never blocks, because stopLocked drains the channel
		return
	}
	x.state = stopped
	delete(t.timers, x)
	t.running++
	go func() {
		defer func() {
			t.mu.Lock()
			defer t.mu.Unlock()
			t.running--
			t.changes++
		}()
		x.f()
	}()
}

// stopLocked stops the timer, and reports whether it was armed or had an unread tick.
func (x *timer) stopLocked() bool {
	t := x.k.t
	t.changes++
	active := x.state == armed
	select {
	case <-x.ch:
		active = true
	default:
	}
	x.state = stopped
	delete(t.timers, x)
	return active
}

// unobservedPolls is the number of idleness checks to wait for a goroutine to receive a pending
// tick. After that, the goroutine is assumed to be busy elsewhere, for example in the body of an
// iterator loop. The limit counts checks instead of time because each check yields to other
// goroutines, which keeps it valid on a loaded host.
const unobservedPolls = 1000

// unhandled reports whether the timer has fired and its goroutine has yet to reset or stop it. A
// request timer always has such a goroutine, however long that goroutine stalls.
func (x *timer) unhandled() bool {
	return x.state == fired && (x.request || len(x.ch) == 0 || x.k.t.polls-x.firedAtPoll < unobservedPolls)
}

// C implements clock.Timer.
func (x *timer) C() <-chan time.Time { return x.ch }

// Stop implements clock.Timer.
func (x *timer) Stop() bool {
	x.k.t.mu.Lock()
	defer x.k.t.mu.Unlock()
	return x.stopLocked()
}

// Reset implements clock.Timer.
func (x *timer) Reset(d time.Duration) bool {
	x.k.t.mu.Lock()
	defer x.k.t.mu.Unlock()
	active := x.stopLocked()
	x.setLocked(d)
	return active
}

// messages is the relay's view of a client's traffic.
type messages struct {
	arrived, responses uint64 // requests received from the client, and all responses sent to it
	open               int    // requests without a final response
}

// pendingWork describes what a client must still do before time may advance, or returns "" if the
// client is idle. A client is idle when all of these hold:
//
//   - Every message sent has arrived, and every response has been handled.
//   - Every pending request has armed its timer. Otherwise the request would miss the time that
//     passes.
//   - All work declared with clock.Work is finished, or is waiting for a response on a timer.
//   - Every fired timer has been reset or stopped, or is covered by a newer timer, which its
//     goroutine created to wait for a request. An uncovered timer means that a goroutine has yet to
//     run. A request timer is never covered, because the newer timer may belong to a caller that
//     handed the request to another goroutine.
//   - The client has no more request timers than open requests. An excess means that a response has
//     yet to be handled.
func (t *timeline) pendingWork(k *clientClock, m messages) string {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.running > 0 {
		return "a timer callback is running"
	}
	switch {
	case k.paused || k.closed:
		return ""
	case k.sent > m.arrived:
		return "a request is in transit"
	case m.responses > k.received || k.unhandled > 0:
		return "a response is in transit"
	}
	requests, waiting := 0, 0
	for x := range t.timers {
		if x.k != k {
			continue
		}
		if x.request {
			requests++
			if x.state == armed && x.due < clock.Never {
				waiting++
			} else if x.state == armed {
				return "a request has not armed its timer"
			}
		}
		if x.unhandled() && (x.request || t.coverLocked(x) < 0) {
			return "a fired timer has not been handled"
		}
	}
	if k.work > waiting {
		return "background work is pending"
	}
	if requests > m.open {
		return "a response has not been handled"
	}
	return ""
}

// coverLocked returns the number of the client's armed timers created since x fired, minus the
// number of timers that must be covered (see pendingWork): x and every timer that fired after it.
func (t *timeline) coverLocked(x *timer) (n int) {
	for y := range t.timers {
		switch {
		case y.k != x.k:
		case y.state == armed && y.createdAt > x.firedAt:
			n++
		case y.unhandled() && y.firedAt >= x.firedAt:
			n--
		}
	}
	return n
}
