package session

import "time"

// Retry timing.
const (
	// FirstTimeout and LongestTimeout are the initial and maximum timeouts of one attempt.
	FirstTimeout, LongestTimeout = 250 * time.Millisecond, time.Second
	// FirstBackoff and LongestBackoff are the initial and maximum backoffs between attempts.
	FirstBackoff, LongestBackoff = 10 * time.Millisecond, 50 * time.Millisecond

	// Without a leader, the backoff is at most failoverBackoff for the first failoverTime, which
	// covers an election with the default timeouts. After outageTime it is outageBackoff, so that a
	// long outage causes fewer attempts than LongestBackoff would.
	failoverBackoff, failoverTime = 20 * time.Millisecond, 300 * time.Millisecond
	outageBackoff, outageTime     = 100 * time.Millisecond, 2 * time.Second
)

// Retry tracks the timeout and backoff of a request that has no final response yet.
type Retry struct {
	Wait                time.Duration // timeout of the next attempt
	backoff, maxTimeout time.Duration
	leaderless          time.Duration // time spent on attempts and backoffs without a leader
}

// NewRetry returns the retry state for a new request. minTimeout is a lower bound on the per-attempt
// timeout.
func NewRetry(minTimeout time.Duration) Retry {
	return Retry{Wait: max(FirstTimeout, minTimeout), backoff: FirstBackoff, maxTimeout: max(LongestTimeout, minTimeout)}
}

// TimedOut records that an attempt timed out, and increases the timeout of the next one.
func (t *Retry) TimedOut() { t.Wait = min(t.Wait*3/2, t.maxTimeout) }

// Rejected returns the backoff after an attempt that could not be sent or failed with a retryable
// error. Callers add jitter, so that clients that failed at the same time do not retry in lockstep.
func (t *Retry) Rejected() (backoff time.Duration) {
	backoff = t.backoff
	t.backoff = min(2*t.backoff, LongestBackoff)
	return backoff
}

// NoLeader is like Rejected, for an attempt that found no leader after the given round trip. A slow
// rejection suggests that the node is busy, so it does not shorten the backoff: a crowd of clients
// must not take the CPU from the election.
func (t *Retry) NoLeader(roundTrip time.Duration) time.Duration {
	backoff := t.Rejected()
	switch {
	case t.leaderless < failoverTime:
		backoff = min(backoff, max(failoverBackoff, 4*roundTrip))
	case t.leaderless >= outageTime:
		backoff = outageBackoff
	}
	t.leaderless += roundTrip + backoff
	return backoff
}
