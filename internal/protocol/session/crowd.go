package session

import "time"

// Pacing for a process with very many clients. Its retries and reconnects must not keep the nodes
// so busy that they cannot elect a leader.
const (
	// Up to crowdSize clients retry at their own pace. Each further one adds crowdSpacing, so the
	// process sends about a thousand retries per second at most.
	crowdSize, crowdSpacing = 128, time.Millisecond
	// LongestCrowdInterval caps the interval for a request that a caller waits for.
	LongestCrowdInterval = time.Second
	// LongestReconnectWait caps the wait of a client behind the reconnects of others.
	LongestReconnectWait = 10 * time.Second
)

// CrowdInterval returns the minimum time between two attempts while the given number of a process's
// clients are retrying.
func CrowdInterval(failing int) time.Duration {
	return time.Duration(max(failing-crowdSize, 0)) * crowdSpacing
}

// Limit shortens an interval between attempts, so that several more fit into the lease.
func (r Renewal) Limit(interval time.Duration) time.Duration { return min(interval, r.Left/4) }

// ReconnectWait returns how long a session can wait behind the reconnects of other clients.
func ReconnectWait(ttl, left time.Duration) time.Duration {
	return max(0, left-max(ttl/5, minFailoverReserve))
}
