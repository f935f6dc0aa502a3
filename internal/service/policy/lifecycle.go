package policy

import "time"

// Action is the next lifecycle step that a leader must perform.
type Action uint8

// Actions, in the order that a leader performs them.
const (
	// Nothing means that no action is needed.
	Nothing Action = iota
	// InitDomain assigns a new cluster's ID domain before clients are accepted.
	InitDomain
	// Listen subscribes to client requests and resends the events from the last EventMemory
	// interval.
	Listen
	// Serve verifies reachability through the other members' servers, then proposes Serving to
	// resume expiry.
	Serve
	// Stop proposes NotServing: sessions must not expire while clients cannot renew them.
	Stop
	// HandOver transfers leadership to a member that reports being reachable over NATS, if any.
	HandOver
)

const (
	// RetryBackoff is the delay before a leader retries a failed step.
	RetryBackoff = 50 * time.Millisecond
	// HealthInterval is how often a leader checks its probe results.
	HealthInterval = 100 * time.Millisecond
	// HandOverBackoff is the delay between attempts to find a member that can serve.
	HandOverBackoff = time.Second
	// EventMemory is how far back, in cluster time, a new leader resends events that the old leader
	// may not have published.
	EventMemory = 10 * time.Second
)

// Lifecycle is the state machine for one leadership term. The leader first makes itself reachable
// to clients, then enables expiry for as long as NATS is connected. The zero value is the state of
// a new leader.
type Lifecycle struct {
	startupAction Action        // most recent startup action returned (InitDomain or Listen)
	listenedAt    time.Duration // when Listen was returned
	attempted     bool          // whether a leader transfer was attempted
	attemptedAt   time.Duration
}

// Next returns the action to perform now and the delay after it. connected reports whether probes
// pass through NATS, and serving whether this leader is serving. Until timeout, a new leader tries
// to serve even if it is not connected, because its subscriptions take time to propagate. After
// that, it looks for a member that clients can reach.
func (c *Lifecycle) Next(now, timeout time.Duration, connected, serving bool) (action Action, delay time.Duration) {
	switch {
	case c.startupAction == Nothing:
		c.startupAction = InitDomain
		return InitDomain, 0
	case c.startupAction == InitDomain:
		c.startupAction = Listen
		c.listenedAt = now
		return Listen, 0
	case connected && serving: // healthy
		return Nothing, HealthInterval
	case serving:
		return Stop, HealthInterval
	case connected, now-c.listenedAt <= timeout:
		return Serve, RetryBackoff
	case !c.attempted || now-c.attemptedAt > HandOverBackoff:
		c.attempted = true
		c.attemptedAt = now
		return HandOver, HealthInterval
	}
	return Nothing, HealthInterval
}
