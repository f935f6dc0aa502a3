package session

import (
	"time"

	"github.com/coordd/coordd/pkg/client/lease"
)

// Lease is the client's lower bound on the lifetime of its session. A lease is permanently lost
// once it has expired on either clock: the first caller to detect the expiry must store the result
// of Lose. The zero value represents a session that has not received a reply yet.
type Lease struct {
	lease.Term
	Now  int64          // cluster time in the reply that produced Term
	Lost *lease.Instant // when the loss was detected; nil if not lost
}

// Left returns how long the session is guaranteed to live after at.
func (l *Lease) Left(at lease.Instant) time.Duration {
	if l.Lost != nil {
		return 0
	}
	left, _ := l.Term.Left(at)
	return left
}

// Lose returns a copy of the lease that is marked as lost.
func (l *Lease) Lose(at lease.Instant) Lease { return Lease{l.Term, l.Now, &at} }

// Renewed returns the lease updated by a reply. sent and at are the times of the request and the
// reply; now and deadline are the cluster time and the session deadline in the reply. A lost lease
// stays lost.
func (l *Lease) Renewed(sent, at lease.Instant, now, deadline int64, drift float64) Lease {
	next := Lease{Term: lease.NewTerm(sent, at, now, deadline, drift), Now: now}
	switch {
	case l.Term == (lease.Term{}):
		return next
	case l.Lost != nil:
		return *l
	case l.Left(at) <= 0:
		return l.Lose(at)
	case next.Outlasts(l.Term):
		return next
	}
	return *l
}

const (
	// waitingInterval is the maximum renewal interval for a session with queued tickets. Renewal
	// replies are the fallback for grant events that are lost when a leader or a NATS server fails.
	waitingInterval = time.Second
	// renewalTimeout is how long the client waits for a renewal reply before retrying. The timeout
	// includes the leader's 100 ms batching delay.
	renewalTimeout = 500 * time.Millisecond
)

// Interval returns the renewal interval for a session with the given TTL.
func (s *Core) Interval(ttl time.Duration) time.Duration {
	if s.Waiting() {
		return min(ttl/3, waitingInterval)
	}
	return ttl / 3
}

// Waiting reports whether the session has a queued ticket.
func (s *Core) Waiting() bool {
	for _, t := range s.tickets {
		if t.State == Queued {
			return true
		}
	}
	return false
}

// RenewalTimeout returns the timeout of the first attempt to renew a session with the given TTL.
func RenewalTimeout(ttl time.Duration) time.Duration { return min(renewalTimeout, ttl/4) }
