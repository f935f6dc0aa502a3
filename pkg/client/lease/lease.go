// Package lease says for how long a client may rely on its session, from the answers to its own messages and two
// readings of its clocks. It is pure: the client and the simulator (internal/test/sim) use the same code.
package lease

import (
	"time"
)

const (
	// Guard is taken off every instant that the cluster names.
	Guard = 50 * time.Millisecond
	// Drift is by how much the rate of a client's clock may differ from that of a node's, as long as nobody says otherwise.
	// chrony slews a clock by up to 1/12 to correct it, two clocks in opposite directions: 1 - (1-1/12)/(1+1/12) = 0.154.
	Drift = 0.16
	// JumpLimit is by how much wall time may be ahead of monotonic time before a window of time is taken for one of the past.
	JumpLimit = time.Second
)

// Instant is one reading of both clocks, counted from the reader's start.
type Instant struct{ Mono, Wall time.Duration }

// Term is what one answer of open, resume or keepalive gave.
type Term struct {
	Sent   Instant       // when the very message was sent that this is the answer to
	Budget time.Duration // how long from then on

	latest time.Duration // monotonic: by then the deadline has passed, if the clock did not stand still; 0: nobody knows
}

// NewTerm takes the answer, received now, to a message that was sent at sent: cluster time at apply, and the session's
// deadline. The deadline counts from the sending, by a clock whose ratio to the cluster's is within drift of one
// (docs/guarantees.md, "Clocks").
func NewTerm(sent, received Instant, now, deadline int64, drift float64) Term {
	left := float64(deadline - now)
	latest := received.Mono + time.Duration(left/(1-drift)) + Guard
	return Term{sent, time.Duration(left*(1-drift)) - Guard, latest}
}

// Outlasts reports whether a term takes the place of another one: it ends later, or its answer shows that the other one, of
// an earlier question, ends too late. Then the machine was paused with all of its clocks.
func (t Term) Outlasts(other Term) bool {
	end := other.Sent.Mono + other.Budget
	return t.Sent.Mono+t.Budget > end || t.latest != 0 && t.latest < end && t.Sent.Mono > other.Sent.Mono
}

// Passed is what each clock says how much time passed since the sending, up to an instant.
func (t Term) Passed(at Instant) (mono, wall time.Duration) {
	return at.Mono - t.Sent.Mono, at.Wall - t.Sent.Wall
}

// Left is for how long after an instant the session surely lives, 0 if it may have ended. The clock that went further counts: the
// monotonic one stands still while a machine sleeps, and a step back of the wall clock is no time. jumped says that the wall clock
// alone ended it: the machine slept, or the clock was set forward, which nobody can tell apart.
func (t Term) Left(at Instant) (left time.Duration, jumped bool) {
	mono, wall := t.Passed(at)
	left = max(0, t.Budget-max(mono, wall))
	return left, left == 0 && mono < t.Budget
}

// noise is by how much two readings of both clocks may differ though neither was set: a process may be stopped in between.
const noise = 10 * time.Millisecond

// Forward reads a wall clock without its steps back, so that a sleep after one still counts in full. The zero value is ready.
type Forward struct {
	ahead time.Duration // of monotonic time, at the last step or sleep
	back  time.Duration // all steps back
}

// Read takes a reading, and returns it with a wall time that never went back against the monotonic one.
func (f *Forward) Read(at Instant) Instant {
	at.Wall += f.back
	switch ahead := at.Wall - at.Mono; {
	case ahead > f.ahead+noise:
		f.ahead = ahead
	case ahead < f.ahead-noise:
		f.back += f.ahead - ahead
		at.Wall = at.Mono + f.ahead
	}
	return at
}
