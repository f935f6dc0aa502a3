package backlog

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

	// ShedDelay is how long a leader waits before it rejects a request. Clients retry a BUSY
	// response within milliseconds, so an immediate one would increase the load. The delay is
	// shorter than the timeout of a client's attempt.
	ShedDelay = 200 * time.Millisecond
)

// SessionLimit decides whether a leader admits new sessions. Every session adds renewals for as long
// as it lives, so a leader that falls behind with renewals must stop adding sessions, or all of
// them expire together. The zero value is the state of a new leader.
type SessionLimit struct {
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
func (l *SessionLimit) Renewed(now time.Duration, keepalives int, slow bool) {
	if !slow || now >= l.slowUntil {
		l.slow = 0
	}
	if slow {
		l.slow = l.slow + keepalives
		l.slowUntil = now + overloadMemory
	}
}

// Backlogged records that many keepalives are waiting to be decoded.
func (l *SessionLimit) Backlogged(now time.Duration) { l.backlogUntil = now + ShedDelay }

// Recovered reports whether the state admits every session, like the zero value.
func (l *SessionLimit) Recovered(now time.Duration) bool {
	return now >= max(l.slowUntil, l.backlogUntil)
}

// AdmitSession reports whether to admit a request that opens a session.
func (l *SessionLimit) AdmitSession(now time.Duration) bool {
	overloaded := now < l.backlogUntil || l.slow >= slowRenewals && now < l.slowUntil
	if !overloaded {
		return true
	}
	if now < l.nextAdmitAt {
		return false
	}
	l.nextAdmitAt = now + overloadAdmitInterval
	return true
}
