package session

import "time"

const (
	// electionTime covers an election with the default timeouts. Until then, a renewal is retried
	// like any other request.
	electionTime = 300 * time.Millisecond
	// longestRenewalBackoff and longestRenewalTimeout also apply to sessions with a long TTL.
	longestRenewalBackoff, longestRenewalTimeout = 500 * time.Millisecond, 2 * time.Second
	// maxTimeOnServer is the longest time that a renewal stays on a server that delivers no response.
	maxTimeOnServer = 5 * time.Second
	// minFailoverReserve is the minimum lease time that is reserved for a switch to another server.
	minFailoverReserve = 2 * time.Second
)

// Renewal describes a renewal that has no response yet.
//
// No caller waits for a renewal, and most of the lease is left when one starts. A renewal spends
// that time waiting, because retries and reconnects by thousands of holders turn a short overload
// into one that outlasts their leases. The renewal speeds up again as the lease runs out.
type Renewal struct {
	TTL     time.Duration
	Elapsed time.Duration // since the first attempt
	Left    time.Duration // remaining lease
	// Waiting is true if the session waits for a lock. Its caller depends on the renewal to detect a
	// failed server, so the client switches servers as it does for any other request.
	Waiting bool
}

// Backoff returns the minimum backoff after a rejected attempt.
func (r Renewal) Backoff() time.Duration {
	return max(0, min((r.Elapsed-electionTime)/2, r.Left/10, longestRenewalBackoff))
}

// Timeout returns the minimum timeout of the attempt that follows a timeout.
func (r Renewal) Timeout() time.Duration {
	return min(r.Elapsed, r.Left/4, longestRenewalTimeout)
}

// CanStay reports whether the renewal can stay on the current server for another wait. The rest of
// the lease must suffice to try the other servers, of which a minority may have failed.
func (r Renewal) CanStay(wait time.Duration, servers int) bool {
	reserve := max(r.TTL/5, minFailoverReserve) * time.Duration(max(servers/2, 1))
	return !r.Waiting && r.Elapsed < maxTimeOnServer && r.Left-wait >= reserve
}

// RenewAfter returns the age at which a lease is renewed. A holder that stops its work a grace
// period before the lease ends renews that much earlier, so that a failover has the same time.
func RenewAfter(ttl, grace time.Duration) time.Duration { return max(ttl/3-grace, ttl/10) }

// OnBeat shortens the delay until a renewal, so that the renewal falls on the leader's beat.
// untilBeat is the time until any beat, and negative for a past one. Beats are a second apart, so a
// session with a shorter interval ignores them.
func OnBeat(delay, interval, untilBeat time.Duration) time.Duration {
	early := ((delay-untilBeat)%time.Second + time.Second) % time.Second
	if interval < time.Second || early >= delay {
		return delay
	}
	return delay - early
}

// BeforeGrace returns the time until a renewal's next deadline: the start of the grace period, and
// after that the end of the lease.
func BeforeGrace(left, grace time.Duration) time.Duration {
	if left > grace {
		return left - grace
	}
	return left
}
