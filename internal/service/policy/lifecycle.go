package policy

import "time"

// Action is what a leader does next, beside answering.
type Action uint8

// The acts, in the order in which a leadership needs them.
const (
	Nothing    Action = iota
	InitDomain        // give a new cluster its ID domain, before any client can see the lack of one
	Listen            // be heard by clients, and push once more what happened in the last EventMemory
	Serve             // prove the way through the other members' servers, and then propose Serving: what is due may end
	Stop              // propose NotServing: clients can't renew their sessions, so time must not end them
	HandOver          // let another member lead, if one says of itself that NATS reaches it
)

const (
	// RetryBackoff is between two tries of what a leader needs.
	RetryBackoff = 50 * time.Millisecond
	// HealthInterval is how often a leader looks at what its probes say.
	HealthInterval = 100 * time.Millisecond
	// HandOverBackoff is between two tries to find a member that can serve.
	HandOverBackoff = time.Second
	// EventMemory is how far back a new leader repeats events, in cluster time: what the old leader may have granted and not told
	// any more.
	EventMemory = 10 * time.Second
)

// Lifecycle is the way of one leadership: first clients have to find this leader, then time may end things for as long as NATS carries
// messages. The zero value is that of a new leadership.
type Lifecycle struct {
	begun       Action        // the last of InitDomain and Listen
	listenedAt  time.Duration // when Listen was
	attempted   bool          // to hand over
	attemptedAt time.Duration
}

// Next returns the action to perform now and the delay after it. connected reports whether probes
// pass through NATS; serving, whether this leader serves. Until timeout, a new leader tries to
// serve even if it is not connected, because its subscriptions take time to propagate. After that,
// the leader looks for a member that clients can reach.
func (c *Lifecycle) Next(now, timeout time.Duration, connected, serving bool) (action Action, delay time.Duration) {
	switch {
	case c.begun == Nothing:
		c.begun = InitDomain
		return InitDomain, 0
	case c.begun == InitDomain:
		c.begun, c.listenedAt = Listen, now
		return Listen, 0
	case connected && serving: // all is well
		return Nothing, HealthInterval
	case serving:
		return Stop, HealthInterval
	case connected, now-c.listenedAt <= timeout:
		return Serve, RetryBackoff
	case !c.attempted || now-c.attemptedAt > HandOverBackoff:
		c.attempted, c.attemptedAt = true, now
		return HandOver, HealthInterval
	}
	return Nothing, HealthInterval
}
