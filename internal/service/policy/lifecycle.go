package policy

import "time"

// Act is what a leader does next, beside answering.
type Act uint8

// The acts, in the order in which a leadership needs them.
const (
	Nothing    Act = iota
	DrawDomain     // give a new cluster its ID domain, before any client can see the lack of one
	Listen         // be heard by clients, and push once more what happened in the last EventMemory
	Serve          // prove the way through the other members' servers, and then propose Serving: what is due may end
	Stop           // propose NotServing: clients can't renew their sessions, so time must not end them
	HandOver       // let another member lead, if one says of itself that NATS reaches it
)

const (
	// RetryPause is between two tries of what a leader needs.
	RetryPause = 50 * time.Millisecond
	// HealthLook is how often a leader looks at what its probes say.
	HealthLook = 100 * time.Millisecond
	// HandOverPause is between two tries to find a member that can serve.
	HandOverPause = time.Second
	// EventMemory is how far back a new leader repeats events, in cluster time: what the old leader may have granted and not told
	// any more.
	EventMemory = 10 * time.Second
)

// Course is the way of one leadership: first clients have to find this leader, then time may end things for as long as NATS carries
// messages. The zero value is that of a new leadership.
type Course struct {
	begun   Act           // the last of DrawDomain and Listen
	heard   time.Duration // when Listen was
	tried   bool          // to hand over
	triedAt time.Duration
}

// Next says what to do now, and how long to wait when it is done. carried says whether NATS carries messages, as far as probes can tell,
// and serving whether this leader serves. In its first moments, as long as patience, a leader tries to serve without that: others learn of
// its subscriptions a little later. Then it looks for one that clients do reach.
func (c *Course) Next(now, patience time.Duration, carried, serving bool) (act Act, pause time.Duration) {
	switch {
	case c.begun == Nothing:
		c.begun = DrawDomain
		return DrawDomain, 0
	case c.begun == DrawDomain:
		c.begun, c.heard = Listen, now
		return Listen, 0
	case carried && serving: // all is well
		return Nothing, HealthLook
	case serving:
		return Stop, HealthLook
	case carried, now-c.heard <= patience:
		return Serve, RetryPause
	case !c.tried || now-c.triedAt > HandOverPause:
		c.tried, c.triedAt = true, now
		return HandOver, HealthLook
	}
	return Nothing, HealthLook
}
