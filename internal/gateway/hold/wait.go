package hold

import (
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/session"
	"github.com/coordd/coordd/internal/protocol/verb"
)

const (
	// waitGrace is how long past the wait deadline a request waits for the cluster to confirm the
	// timeout.
	waitGrace = 5 * time.Second
	// Another request with the same key can cancel a pending request without an event, so pending
	// requests with a key are polled. A retry polls more often, because the request that it
	// replaces is probably about to leave the queue.
	pollFirst, pollReused = 5 * time.Second, 500 * time.Millisecond
	// pollRetry is the delay before the next poll if a poll fails or the wait deadline has passed.
	pollRetry = 100 * time.Millisecond
	// leaseLossDivisor limits how much of its lease a new holder loses to save a round trip: 2%.
	leaseLossDivisor = 50
)

func (r *Request) waitEnd() time.Duration { return r.startedAt + r.Take.GetWait().AsDuration() }

func (r *Request) pollEnd() time.Duration { return r.startedAt + min(r.Poll, r.ttl/2) }

// ShortenPoll ends a wait with Spec.Poll within d, and reports whether the request is such a wait.
func (r *Request) ShortenPoll(d time.Duration) bool {
	r.Poll = min(r.Poll, r.env.Now()-r.startedAt+d)
	if r.Poll > 0 && r.pollAt != never {
		r.pollAt = min(r.pollAt, r.pollEnd())
	}
	return r.Poll > 0
}

// WaitsThroughOutage reports whether the request's wait also covers a period without a leader. A
// scheduler starts a job only once, so a rejection would lose the run. A caller with a key retries
// by itself, and needs the rejection to fail over to another node.
func (s *Spec) WaitsThroughOutage() bool {
	return s.Op == Acquire && s.Job != nil && s.Key == nil && s.Take.GetWait().AsDuration() > 0
}

func (r *Request) mayAwaitLeader() bool { return r.WaitsThroughOutage() && r.env.Now() < r.waitEnd() }

// retriesThroughOutage reports whether x is retried until the wait ends. Once the request has a
// session, poll covers outages instead.
func (r *Request) retriesThroughOutage(x *exchange) bool {
	resolvesKey := x.verb == verb.LockOnce && r.jobKey == ""
	return r.mayAwaitLeader() && (resolvesKey || x.effect == acquires)
}

// wait waits for the grant. Keepalive replies include the ticket's state, so lost events do no
// harm.
func (r *Request) wait() {
	r.waiting = true
	r.waitTimeoutAt = r.env.Now() + r.Take.GetWait().AsDuration() + waitGrace
	if r.WaitsThroughOutage() { // an outage may have used part of the wait
		r.waitTimeoutAt = max(r.env.Now(), r.waitEnd()) + waitGrace
	}
	if r.Poll > 0 {
		r.waitTimeoutAt = min(r.waitTimeoutAt, max(r.env.Now(), r.pollEnd())+r.ttl/3)
	}
	r.env.Watch(r.session.Session)
	r.poll()
}

func (r *Request) poll() {
	r.pollAt = never
	r.keepalive(func(reply *coorddv1.SessionReply, err *coorddv1.Error) {
		switch now := r.env.Now(); {
		case err == nil && r.fence != 0:
			r.granted(r.fence)
		case err == nil:
			r.polled(reply)
		case sessionGone(err) && r.Key != nil && now < min(r.safe, r.waitEnd()):
			// The session cannot have expired yet, so another request must have closed it.
			r.releasedByOther()
		case sessionGone(err):
			r.session = Token{}
			r.reacquire()
		case err.GetRetryable():
			r.pollAt = now + pollRetry
		default:
			r.stop()
			r.fail(err)
		}
	})
}

// polled handles a keepalive reply for a session that does not hold the lock.
func (r *Request) polled(reply *coorddv1.SessionReply) {
	switch ticketState(reply) {
	case coorddv1.Wait_QUEUED:
		now := r.env.Now()
		next := min(r.ttl/3, max(r.waitEnd()-now, 0)+pollRetry)
		if reply.GetRenewOffset() != nil && next == r.ttl/3 {
			next = session.OnBeat(next, next, r.renewOffset-now)
		}
		switch {
		case r.Poll > 0 && now >= r.pollEnd():
			r.stop()
			r.respond(Result{Queued: true})
			return
		case r.Poll > 0:
			next = min(r.pollEnd()-now, max(r.waitEnd()-now, 0)+pollRetry)
		case r.Key == nil || r.KeepPlace:
		case r.sessionReused:
			next = min(next, pollReused)
		default:
			next = min(next, pollFirst)
		}
		r.pollAt = now + next
	case coorddv1.Wait_TIMED_OUT:
		r.timedOut()
	default:
		r.reacquire()
	}
}

func ticketState(reply *coorddv1.SessionReply) (state coorddv1.Wait_State) {
	for _, w := range reply.GetWaits() {
		if w.GetSeq() == TakeSeq {
			return w.GetState()
		}
	}
	return state
}

// Event handles an event of the watched session.
func (r *Request) Event(session uint64, e *coorddv1.Event) {
	if !r.waiting || session != r.session.Session {
		return
	}
	switch kind := e.GetKind(); {
	case kind == coorddv1.Event_SESSION_EXPIRED && e.GetReason() == "closed":
		r.releasedByOther()
	case kind == coorddv1.Event_SESSION_EXPIRED:
		r.session = Token{}
		r.reacquire()
	case e.GetTicket() != TakeSeq:
	case kind == coorddv1.Event_GRANTED && e.GetUntil() != 0:
		r.grantedUntil(e)
	case kind == coorddv1.Event_GRANTED:
		r.granted(e.GetFence())
	case kind == coorddv1.Event_TIMED_OUT:
		r.timedOut()
	case kind == coorddv1.Event_LOST:
		r.reacquire()
	}
}

// grantedUntil handles the grant of a lock with max_hold. The lease counts from the latest reply, so
// the request renews it first unless that reply is recent.
func (r *Request) grantedUntil(e *coorddv1.Event) {
	longest := min(r.ttl, time.Duration(e.GetUntil()-e.GetAt()))
	if r.env.Now()-r.anchor.sent > longest/leaseLossDivisor {
		r.poll()
		return
	}
	r.safe = min(r.safe, r.safeUntil(e.GetUntil()))
	r.granted(e.GetFence())
}

func (r *Request) errTimedOut() *coorddv1.Error {
	return errorf(coorddv1.CodeWaitTimeout, "timed out waiting for lock %q", r.Name)
}

// timedOut handles a wait timeout reported by the cluster. The session holds no lock.
func (r *Request) timedOut() {
	r.stop()
	r.closeAfter = r.session
	r.session = Token{}
	r.fail(r.errTimedOut())
}

// releasedByOther handles a release by another request with the same key.
func (r *Request) releasedByOther() {
	r.stop()
	r.session = Token{}
	r.fail(errorf(coorddv1.CodeNotHeld,
		"acquire of lock %q has a key that another request has canceled or released", r.Name))
}

// reacquire handles a ticket that ended early because its session expired, another request canceled
// it, or the grant was already lost. The session is left to linger, because other requests with
// this key would interpret a close as a cancellation by their caller.
func (r *Request) reacquire() {
	if r.env.Now() >= r.waitEnd() {
		r.timedOut()
		return
	}
	r.stop()
	r.acquire()
}

// failUnconfirmedWait fails a request whose wait deadline passed without confirmation from the leader.
func (r *Request) failUnconfirmedWait() {
	r.stop()
	r.fail(r.errTimedOut())
}
