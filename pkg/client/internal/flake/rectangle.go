package flake

import (
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/coordd/coordd/pkg/client/lease"
	"github.com/coordd/coordd/pkg/idgen"
)

// Layout gives the widths of the worker and step fields, which follow the timestamp in an ID.
type Layout struct {
	WorkerBits, StepBits int
}

// Snowflake and Int53 are the layouts defined by pkg/idgen.
var (
	Snowflake = Layout{10, 12}
	Int53     = Layout{6, 6}
)

// Workers returns the maximum number of workers.
func (l Layout) Workers() int { return 1 << l.WorkerBits }

// Window is the right to use a worker ID for the Unix milliseconds in [Lo, Hi). A lease consists of
// consecutive windows, and later leases have higher numbers.
type Window struct {
	Worker uint32
	Lease  uint64 // 0 if there is no lease
	Lo, Hi int64
	Sent   lease.Instant // lower bound on the request's send time
	Start  time.Duration // local monotonic time that corresponds to Lo
}

// Span returns the length of the window.
func (w *Window) Span() time.Duration { return time.Duration(w.Hi-w.Lo) * time.Millisecond }

// Begin computes Start from until, the cluster time at which the window ends. A follow-up window
// therefore starts when its predecessor ends, not immediately. now is the cluster time reported in
// the response, and sent is the local send time of the request.
func (w *Window) Begin(sent lease.Instant, now, until int64) {
	w.Start = w.Sent.Mono
	if until != 0 {
		w.Start = min(max(w.Start, sent.Mono+time.Duration(until-now)-w.Span()), w.Start+w.Span())
	}
}

// activeWindow is a worker window in use. Its IDs remain reserved regardless of the current time;
// the clock only selects which millisecond of the window an ID carries.
//
// state packs the last issued ID as the milliseconds since Lo and the step within that millisecond,
// so incrementing past the last step carries into the next millisecond. state may exceed limit, but
// only values below limit are valid. The step continues in later milliseconds and windows, so that
// the IDs spread evenly over remainders at any rate.
type activeWindow struct {
	state atomic.Int64
	_     [120]byte // padding: state is contended, and the fields below are read-mostly

	base            int64        // ID of state 0
	stepBits, shift uint8        // bit offsets of the worker and the timestamp
	fastLimit       atomic.Int64 // states below this take the fast path
	limit           int64        // number of valid states
	dropped         bool         // guarded by the owner's mutex
	Window
	_ [24]byte
}

func newActiveWindow(l Layout, w Window) *activeWindow {
	r := &activeWindow{
		Window:   w,
		stepBits: uint8(l.StepBits),
		shift:    uint8(l.WorkerBits + l.StepBits),
		limit:    (w.Hi - w.Lo) << l.StepBits,
	}
	r.base = (w.Lo-idgen.Epoch)<<r.shift | int64(w.Worker)<<l.StepBits
	r.state.Store(-1)
	r.fastLimit.Store(r.limit / 2)
	return r
}

// id converts a state to an ID.
func (r *activeWindow) id(state int64) int64 {
	return r.base + state>>r.stepBits<<r.shift + state&(1<<r.stepBits-1)
}

// raise advances the state to the millisecond that corresponds to now.
func (r *activeWindow) raise(now time.Duration) {
	r.raiseTo(r.Lo + int64(now-r.Start)/int64(time.Millisecond))
}

// raiseTo advances the state so that no later ID has a timestamp before milli.
func (r *activeWindow) raiseTo(milli int64) {
	if milli <= r.Lo {
		return
	}
	before := min(milli-r.Lo, r.Hi-r.Lo)<<r.stepBits - 1
	for last := r.state.Load(); last < before; last = r.state.Load() {
		if r.state.CompareAndSwap(last, before+r.stepAfter(last+skippedSteps())) {
			return
		}
	}
}

// stepAfter returns the step of the ID that follows a state.
func (r *activeWindow) stepAfter(state int64) int64 { return (state + 1) & (1<<r.stepBits - 1) }

// skippedSteps occasionally returns 1. Otherwise, a program that draws two IDs per request would put
// only even IDs into one of its tables.
func skippedSteps() int64 {
	if rand.N(16) == 0 {
		return 1
	}
	return 0
}

// exhausted reports whether all IDs have been issued or skipped.
func (r *activeWindow) exhausted() bool { return r.state.Load() >= r.limit-1 }

// lastMilli returns an upper bound on the timestamp of the last issued ID. The result is below Lo
// if none was issued.
func (r *activeWindow) lastMilli() int64 { return r.Lo + min(r.state.Load(), r.limit-1)>>r.stepBits }

// drop stops issuing IDs and returns the timestamp of the last one. The state keeps its step.
func (r *activeWindow) drop() int64 {
	last := r.state.Add(r.limit) - r.limit
	return r.Lo + min(last, r.limit-1)>>r.stepBits
}

// elapsedByWallClock reports whether the window has elapsed by the wall clock but not by the
// monotonic clock. That happens after a suspend, or after the wall clock is stepped forward.
func (r *activeWindow) elapsedByWallClock(now lease.Instant) bool {
	mono, wall := now.Mono-r.Sent.Mono, now.Wall-r.Sent.Wall
	return wall-mono > lease.JumpLimit && wall-(r.Start-r.Sent.Mono) >= r.Span()
}
