package policy

import (
	"slices"
	"time"

	"github.com/coordd/coordd/internal/admit/backlog"
	"github.com/coordd/coordd/internal/base/fair"
	"github.com/coordd/coordd/pkg/idgen"
)

// Requests for more than one timestamp per nanosecond move the timestamps ahead of the clock. At
// idgen.MaxStampAhead, the requests of all tenants would fail.
const (
	// pacedLead is the lead above which the oracle slows down, and the tenants take turns.
	pacedLead = idgen.MaxStampAhead / 2
	// stampPace is the time per timestamp. It exceeds a nanosecond, so that the lead shrinks.
	stampPace = 2 * time.Nanosecond
	// stampBurst is the time by which the oracle may get ahead of that pace.
	stampBurst = 10 * time.Millisecond
)

// StampCall is a request for timestamps.
type StampCall interface {
	Cost() *backlog.Cost
	Stamps() int // returns the number of timestamps requested
	// Assigns the timestamps starting at lo; index is the entry that reserved them.
	Stamped(lo int64, index uint64)
}

// Stamps is the timestamp oracle of one leadership. The zero value is ready to use.
//
// The log guarantees uniqueness: a leader issues timestamps only from windows that it reserved and
// applied in its term, and those start where earlier leaders' windows end.
//
// Monotonicity means that no timestamp is lower than one issued before its request was sent. It
// requires proof that there was no other leader: a heartbeat round that starts after the request
// arrived, shared by all requests received by then. A lease is not enough, because it still looks
// valid on a host that was paused along with its clocks. After that proof, a timestamp is correct
// even if it is issued late or by a deposed leader.
type Stamps[C StampCall] struct {
	oracle    *idgen.Oracle // nil before the first window
	hi        int64         // end of the last window
	index     uint64        // log index of that window
	reserving bool          // a reservation is in flight
	closed    bool

	unconfirmed []C // arrived after the last round started
	confirming  []C // covered by the round in flight

	confirmed fair.Queue[string, C] // by tenant; can be served as soon as a window has room
	paidUntil time.Duration         // when the pace has covered all timestamps
}

// StampStep lists the actions that the caller of Next must perform.
type StampStep[C StampCall] struct {
	Assigned []C  // calls that have been assigned timestamps and need a response
	Confirm  bool // confirm leadership with a heartbeat round, then call Confirmed
	// If nonzero, reserve timestamps up to this exclusive bound, then call Reserved or Rejected.
	Hi int64
	// If nonzero, call Next again after this time.
	RetryAfter time.Duration
}

// Put queues a request. It reports false after Close.
func (t *Stamps[C]) Put(c C) bool {
	if t.closed {
		return false
	}
	t.unconfirmed = append(t.unconfirmed, c)
	return true
}

// Next makes as much progress as possible, given the leader's monotonic and wall clocks, and the
// end of the reserved timestamps in the applied state.
func (t *Stamps[C]) Next(now time.Duration, wall, reserved int64) (next StampStep[C]) {
	if t.closed {
		return next
	}
	next.Assigned, next.RetryAfter = t.assign(now, wall)
	if len(t.unconfirmed) > 0 && len(t.confirming) == 0 {
		t.confirming = t.unconfirmed
		t.unconfirmed = nil
		next.Confirm = true
	}
	next.Hi = t.window(wall, reserved)
	return next
}

// assign assigns timestamps to as many calls as the window and the pace allow.
func (t *Stamps[C]) assign(now time.Duration, wall int64) (assigned []C, retryAfter time.Duration) {
	t.paidUntil = max(t.paidUntil, now)
	for f := t.confirmed.Next(); f != nil && t.oracle != nil; f = t.confirmed.Next() {
		if t.paidUntil-now > stampBurst {
			return assigned, t.paidUntil - now - stampBurst/2
		}
		count := (*f.First()).Stamps()
		lo, ok := t.oracle.Take(wall, count)
		if !ok {
			break
		}
		c := f.Pop()
		c.Stamped(lo, t.index)
		assigned = append(assigned, c)
		t.confirmed.Charge(f, int64(count))
		if lo-wall > pacedLead {
			t.paidUntil += stampPace * time.Duration(count)
		}
	}
	return assigned, 0
}

// window returns the upper bound of the next window to reserve, or 0 if no reservation is needed.
// If an operator has raised the reserved limit, timestamps continue above it.
func (t *Stamps[C]) window(wall, reserved int64) int64 {
	if t.reserving {
		return 0
	}
	o := t.oracle
	if o == nil || reserved != t.hi {
		o = idgen.NewOracle(reserved)
	}
	hi, due := o.Window(wall)
	if !due {
		return 0
	}
	t.reserving = true
	return hi
}

// Confirmed records the outcome of a heartbeat round. If leadership was not confirmed, it returns
// the round's calls, which must be dropped without a response.
func (t *Stamps[C]) Confirmed(leads bool) (silent []C) {
	calls := t.confirming
	t.confirming = nil
	if !leads {
		return calls
	}
	for _, c := range calls {
		t.confirmed.Flow(c.Cost().Tenant).Push(c)
	}
	return nil
}

// Reserved records that a window proposed by this leader was applied. hi is the window's upper
// bound, index is its log index, and before is the previous upper bound of the reserved timestamps.
func (t *Stamps[C]) Reserved(hi int64, index uint64, before int64) {
	if t.oracle == nil || before != t.hi {
		t.oracle = idgen.NewOracle(before)
	}
	t.oracle.Raise(hi)
	t.hi = hi
	t.index = index
	t.reserving = false
}

// Rejected records that a reservation failed, and returns the calls that were waiting for it.
func (t *Stamps[C]) Rejected() (waiting []C) {
	for f := t.confirmed.Next(); f != nil; f = t.confirmed.Next() {
		waiting = append(waiting, f.Pop())
	}
	t.reserving = false
	return waiting
}

// Close stops the oracle and returns the pending calls, which are left to the next leader.
func (t *Stamps[C]) Close() []C {
	left := slices.Concat(t.unconfirmed, t.confirming, t.Rejected())
	t.unconfirmed = nil
	t.confirming = nil
	t.closed = true
	return left
}
