package policy

import "time"

const (
	// slowRenewals is the number of consecutive slow keepalives that indicates an overload. A few
	// slow keepalives indicate only a short stall.
	slowRenewals = 32
	// overloadMemory is how long an overload lasts without further evidence.
	overloadMemory = time.Second
	// minSlowLatency is the minimum latency of a slow keepalive. It equals the time after which the Go
	// client resends one.
	minSlowLatency = 500 * time.Millisecond
	// overloadAdmitInterval is the interval at which an overloaded leader still admits a new session.
	overloadAdmitInterval = 50 * time.Millisecond

	// ShedDelay is how long a leader waits before it rejects a new session. Clients retry a BUSY
	// response within milliseconds, so an immediate one would increase the load. The delay is
	// shorter than the timeout of a client's attempt.
	ShedDelay = 200 * time.Millisecond
)

// ShedDelayFor returns ShedDelay for a body of the given size. The largest wait a second, because
// receiving a retry can cost more than serving the request.
func ShedDelayFor(bytes int) time.Duration {
	return min(ShedDelay+time.Duration(bytes)*8*time.Microsecond, time.Second)
}

// Admission decides whether a leader admits new sessions. Every session adds renewals for as long
// as it lives, so a leader that falls behind with renewals must stop adding sessions, or all of
// them expire together. The zero value is the state of a new leader.
type Admission struct {
	slow         int           // consecutive slow keepalives
	slowUntil    time.Duration // when slow becomes obsolete
	backlogUntil time.Duration
	nextAdmitAt  time.Duration
}

// SlowRenewal returns the latency above which a keepalive is slow. The election timeout reflects
// the normal latency of the cluster's network and disks.
func SlowRenewal(keepaliveWindow, electionTimeout time.Duration) time.Duration {
	return max(minSlowLatency, keepaliveWindow+electionTimeout)
}

// Renewed records that the leader has responded to keepalives.
func (a *Admission) Renewed(now time.Duration, keepalives int, slow bool) {
	if !slow || now >= a.slowUntil {
		a.slow = 0
	}
	if slow {
		a.slow = a.slow + keepalives
		a.slowUntil = now + overloadMemory
	}
}

// Backlogged records that many keepalives are waiting to be decoded.
func (a *Admission) Backlogged(now time.Duration) { a.backlogUntil = now + ShedDelay }

// Recovered reports whether the state admits every session, like the zero value.
func (a *Admission) Recovered(now time.Duration) bool { return now >= max(a.slowUntil, a.backlogUntil) }

// AdmitSession reports whether to admit a request that opens a session.
func (a *Admission) AdmitSession(now time.Duration) bool {
	overloaded := now < a.backlogUntil || a.slow >= slowRenewals && now < a.slowUntil
	if !overloaded {
		return true
	}
	if now < a.nextAdmitAt {
		return false
	}
	a.nextAdmitAt = now + overloadAdmitInterval
	return true
}
