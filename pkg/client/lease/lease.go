package lease

import (
	"time"
)

const (
	// Guard is the safety margin subtracted from every deadline that the cluster reports.
	Guard = 50 * time.Millisecond
	// Drift is the default bound on the relative rate difference between a client's clock and a
	// node's. chrony slews a clock by up to 1/12, and two clocks may be slewed in opposite
	// directions: 1 - (1-1/12)/(1+1/12) = 0.154.
	Drift = 0.16
	// JumpLimit is how far wall time may run ahead of monotonic time before a worker's time window
	// may be treated as elapsed.
	JumpLimit = time.Second
)

// Instant holds a monotonic time and a wall time, relative to the origin of the clock that was
// read.
type Instant struct{ Mono, Wall time.Duration }

// Term is the lease period granted by one response to an open, resume or keepalive request.
type Term struct {
	Sent   Instant       // send time of the attempt that got the response
	Budget time.Duration // duration of the term, measured from Sent

	// latest is an upper bound on the deadline in monotonic time, or 0 if unknown. The bound holds
	// only if the clock has not stopped.
	latest time.Duration
}

// NewTerm returns the term granted by a response. sent and received are the local times of the
// request and the response. now is the cluster time at which the request was applied, and deadline
// is the session's deadline. The term is measured from sent, on a clock whose rate differs from the
// cluster's by at most drift (docs/guarantees.md, "Clocks").
func NewTerm(sent, received Instant, now, deadline int64, drift float64) Term {
	left := float64(deadline - now)
	latest := received.Mono + time.Duration(left/(1-drift)) + Guard
	return Term{sent, time.Duration(left*(1-drift)) - Guard, latest}
}

// Outlasts reports whether t should replace other. That is the case if t ends later, or if t is
// newer and shows that other overestimates the deadline, which happens after a machine pause that
// stops all clocks.
func (t Term) Outlasts(other Term) bool {
	end := other.Sent.Mono + other.Budget
	return t.Sent.Mono+t.Budget > end || t.latest != 0 && t.latest < end && t.Sent.Mono > other.Sent.Mono
}

// Passed returns the time elapsed on each clock between t.Sent and at.
func (t Term) Passed(at Instant) (mono, wall time.Duration) {
	return at.Mono - t.Sent.Mono, at.Wall - t.Sent.Wall
}

// Left returns how long after at the session is guaranteed to be alive, or 0 if it may have
// expired. It uses whichever clock advanced more, because the monotonic clock stops during a
// suspend and the wall clock can be stepped back. jumped reports that only the wall clock ended the
// term: the machine was suspended or its clock was stepped forward, and the two are
// indistinguishable.
func (t Term) Left(at Instant) (left time.Duration, jumped bool) {
	mono, wall := t.Passed(at)
	left = max(0, t.Budget-max(mono, wall))
	return left, left == 0 && mono < t.Budget
}

// noise is the tolerated variation in the offset between the two clocks. The offset varies even
// without a clock step, because the process can be preempted between the two reads.
const noise = 10 * time.Millisecond

// Forward removes backward steps from wall clock readings, so that a suspend after such a step
// still counts in full. The zero value is ready to use.
type Forward struct {
	ahead time.Duration // wall time minus monotonic time, as of the last step or suspend
	back  time.Duration // sum of all backward steps
}

// Read returns at with its wall time adjusted so that it never moves backward relative to monotonic
// time.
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
