package session

import (
	"time"

	"github.com/coordd/coordd/pkg/client/lease"
)

// Lease is the client's knowledge of how long its session surely lives. It is lost once and for all when a clock has passed
// its end, whoever looks first: who finds nothing left keeps what Lose returns. The zero value is that of a session of which
// nothing was heard.
type Lease struct {
	lease.Term
	Now  int64          // cluster time in the answer that the term is of
	Lost *lease.Instant // when it was found lost
}

// Left returns how long the session surely lives from an instant on.
func (l *Lease) Left(at lease.Instant) time.Duration {
	if l.Lost != nil {
		return 0
	}
	left, _ := l.Term.Left(at)
	return left
}

// Lose returns the lease as it is once it was found lost.
func (l *Lease) Lose(at lease.Instant) Lease { return Lease{l.Term, l.Now, &at} }

// Renewed returns the lease after an answer, received at at, to a message that was sent at sent: cluster time now and the
// session's deadline. One that was lost before stays lost.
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
	// waitingInterval is how often a session with waiting tickets is renewed at least: its answers are the
	// backup for a grant whose event was lost with a leader or a NATS server.
	waitingInterval = time.Second
	// renewalTimeout is how long a renewal has for its answer before it is repeated: the leader joins the
	// renewals of 100 ms.
	renewalTimeout = 500 * time.Millisecond
)

// Interval returns the time from one renewal to the next, for a session with that TTL.
func (s *Core) Interval(ttl time.Duration) time.Duration {
	for _, t := range s.tickets {
		if t.State == Queued {
			return min(ttl/3, waitingInterval)
		}
	}
	return ttl / 3
}

// RenewalTimeout returns how long a renewal of a session with that TTL has for its first answer.
func RenewalTimeout(ttl time.Duration) time.Duration { return min(renewalTimeout, ttl/4) }
