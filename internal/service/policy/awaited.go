package policy

import (
	"time"

	"github.com/coordd/coordd/internal/machine"
)

// awaitedFor is how long a session's keepalives count as urgent, at least. The period is at most
// twice as long.
const awaitedFor = 500 * time.Millisecond

// Awaited holds the sessions whose next keepalive probably blocks a caller, and with that caller
// the whole queue of a lock. Released clients do not mark such keepalives, so the leader infers
// them from its own replies and events. A wrong guess costs only an entry or a delay. The zero
// value is empty.
type Awaited struct {
	recent, older map[uint64]bool
	since         time.Duration // when recent was started
}

// AwaitsAfterEvent reports whether the event's session is about to wait for a keepalive. The lease
// of an HTTP caller counts from its request, so the caller renews before it uses a lock for which
// it has waited. Other clients keep their sessions alive while they wait.
func AwaitsAfterEvent(e *machine.Event) bool {
	return e.Kind == machine.EventGranted && e.Ticket == machine.TakeSeq
}

// AwaitsAfterReply returns the session that is about to wait for a keepalive, or 0.
func AwaitsAfterReply(c *machine.Command, r *machine.Reply) uint64 {
	switch {
	case r.Code != machine.OK:
	case r.Take != nil && r.Lock.State == machine.StateQueued:
		return r.Session.ID // checks for a grant that preceded the subscription to events
	case c.Kind == machine.KindLockCancel && r.Lock.State == machine.StateAlreadyGranted:
		return c.Session // lists the locks of an abandoned multi-lock request
	case c.Kind == machine.KindSessionOpen && r.Session.Deadline-r.Session.Now < r.Session.TTL:
		return r.Session.ID // a retried open does not renew the session
	}
	return 0
}

// Add records a session.
func (a *Awaited) Add(now time.Duration, session uint64) {
	a.expire(now)
	if a.recent == nil {
		a.recent = map[uint64]bool{}
	}
	a.recent[session] = true
}

// Has reports whether the session was added recently.
func (a *Awaited) Has(now time.Duration, session uint64) bool {
	a.expire(now)
	return a.recent[session] || a.older[session]
}

func (a *Awaited) expire(now time.Duration) {
	switch age := now - a.since; {
	case age >= 2*awaitedFor:
		*a = Awaited{since: now}
	case age >= awaitedFor:
		*a = Awaited{older: a.recent, since: a.since + awaitedFor}
	}
}
