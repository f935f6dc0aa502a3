package hold

import (
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/retry"
	"github.com/coordd/coordd/internal/protocol/session"
	"github.com/coordd/coordd/internal/protocol/verb"
)

// settleTimeout is how long a rejected lock.take request waits for its other attempts, which could
// still be granted.
const settleTimeout = 2 * time.Second

// effect classifies the side effects that an attempt can have in the cluster.
type effect uint8

const (
	reads    effect = iota // has no effect visible to callers
	writes                 // modifies an existing session
	acquires               // may open a session
)

// exchange is one command, which is retried until it receives a final response.
type exchange struct {
	verb    *verb.Spec
	name    string
	effect  effect
	urgent  bool                         // see Env.Send
	message proto.Message                // sent by every attempt, unless request is set
	request func(*Request) proto.Message // called for each attempt
	then    func(response)

	retry              session.Retry
	resendAt, deadline time.Duration
	latest             uint64          // ID of the latest attempt
	backoff            bool            // the latest attempt failed with a retryable error
	throttled          int             // rejections by the rate limit
	lastErr            *coorddv1.Error // most recent retryable error
	rejection          *coorddv1.Error // final error, deferred until other attempts settle
}

// response is the result of an exchange. Either reply or err is set.
type response struct {
	reply proto.Message
	sent  time.Duration // send time of the successful attempt
	err   *coorddv1.Error
}

// attempt is one message in flight.
type attempt struct {
	id            uint64
	of            *exchange
	sent          time.Duration
	reply         proto.Message
	hasAfterIndex bool // only for lock.take
}

// call starts a copy of an exchange, replacing the current one.
func (r *Request) call(template *exchange) {
	r.end()
	x := &r.firstExchange
	if x.verb != nil {
		x = new(exchange)
	}
	*x = *template
	if r.Op != Acquire && !x.verb.Upkeep {
		x.urgent = true
	}
	if x.deadline == 0 {
		x.deadline = r.env.Now() + r.Timeout
	}
	if r.retriesThroughOutage(x) {
		x.deadline = max(x.deadline, r.waitEnd())
	}
	x.retry = session.NewRetry(0)
	r.current = x
	r.send(x)
}

// end abandons the current exchange. In-flight lock.take attempts are still tracked, because their
// outcome determines whether a rejection is definite.
func (r *Request) end() {
	r.current = nil
	r.inFlight = slices.DeleteFunc(r.inFlight, func(a attempt) bool {
		r.executed = r.executed || a.of.effect == writes
		return a.of.effect != acquires
	})
}

func (r *Request) finish(x *exchange, res response) {
	r.executed = r.executed || x.effect == writes && res.err == nil
	r.end()
	x.then(res)
}

func (r *Request) send(x *exchange) {
	r.attempts++
	request := x.message
	if x.request != nil {
		request = x.request(r)
	}
	a := attempt{id: r.attempts, of: x, sent: r.env.Now(), reply: x.verb.NewReply()}
	if take, ok := request.(*coorddv1.LockTakeRequest); ok {
		a.hasAfterIndex = take.GetAfterIndex() != 0
	}
	x.latest = a.id
	x.backoff = false
	x.resendAt = a.sent + x.retry.Wait
	r.inFlight = append(r.inFlight, a)
	if err := r.env.Send(a.id, x.verb.Name, x.name, x.urgent, request, a.reply); err != nil {
		r.Receive(a.id, err)
	}
}

func (r *Request) resend(x *exchange) {
	// A caller that has closed only its sending side must outlast an election.
	busy := x.backoff && retry.ClassOfResponse(x.lastErr) != retry.Outage
	if busy && r.mayReject(x) && r.servesOnlyCaller() && r.env.Disconnected() {
		r.expire(x)
		return
	}
	if !x.backoff {
		x.retry.TimedOut()
		r.env.Unanswered()
	}
	r.send(x)
}

// awaitsResponse reports whether any attempt of x is still awaiting a response. Such an attempt may
// have been executed.
func (r *Request) awaitsResponse(x *exchange) bool {
	return slices.ContainsFunc(r.inFlight, func(a attempt) bool { return a.of == x })
}

// expire fails an exchange that has not received a successful response.
func (r *Request) expire(x *exchange) {
	err := x.lastErr
	switch {
	case x.rejection != nil:
		err = x.rejection
	case r.awaitsResponse(x):
		err = errorf(coorddv1.CodeTimeout, "%s timed out: the leader did not respond", x.verb)
	}
	r.finish(x, response{err: err})
}

// Receive handles the response to an attempt: either err, or the reply that the driver has decoded.
// The driver reports the NATS "no responders" error as NOT_LEADER.
func (r *Request) Receive(id uint64, err *coorddv1.Error) {
	i := slices.IndexFunc(r.inFlight, func(a attempt) bool { return a.id == id })
	if i < 0 || isUnknown(err) {
		return
	}
	a, x := r.inFlight[i], r.inFlight[i].of
	if x != r.current && err == nil && opensSession(a.reply) {
		return // keep the attempt open: the request may hold the lock
	}
	r.inFlight = slices.Delete(r.inFlight, i, i+1)
	if a.hasAfterIndex && (err == nil || decidedByMachine(err)) {
		// The state machine has recorded the nonce, so all earlier lock.take attempts are
		// superseded.
		r.inFlight = slices.DeleteFunc(r.inFlight, func(b attempt) bool {
			return b.hasAfterIndex && b.of.effect == acquires && (b.of == x || b.id < id)
		})
	}
	switch {
	case x != r.current:
	case err == nil:
		r.finish(x, response{reply: a.reply, sent: a.sent})
	case err.GetRetryable() && x.rejection == nil:
		r.notExecuted(a, err)
	default:
		r.rejected(x, err)
	}
}

// notExecuted handles an attempt that was definitely not executed.
func (r *Request) notExecuted(a attempt, err *coorddv1.Error) {
	x, now := a.of, r.env.Now()
	x.lastErr = err
	switch {
	case a.id != x.latest:
	case err.GetCode() == coorddv1.CodeNotLeader:
		x.backoff = true
		x.resendAt = now + r.env.Jitter(x.retry.NoLeader(now-a.sent))
	case retry.ClassOfResponse(err) == retry.Throttled:
		x.backoff = true
		x.throttled++
		x.resendAt = now + retry.Pause(x.throttled, err.GetDetails())
		if x.throttled == 1 && x.resendAt <= now+r.Timeout { // leave time for a response at the turn
			x.deadline = max(x.deadline, x.resendAt+r.Timeout/2)
		}
	default:
		x.backoff = true
		x.resendAt = now + r.env.Jitter(x.retry.Rejected())
	}
	switch {
	case r.cleansUp() || r.awaitsResponse(x) || r.retriesThroughOutage(x):
	case r.env.NoQuorum(), r.mayReject(x) && !r.env.Retries(err):
		r.expire(x)
	}
}

// cleansUp reports whether the request's result is decided.
func (r *Request) cleansUp() bool { return r.responded || r.fallbackAt != never }

// mayReject reports whether the request can end with the last rejection of x, because nothing that
// it has sent can have had an effect.
func (r *Request) mayReject(x *exchange) bool {
	return !r.cleansUp() && !r.awaitsResponse(x) && !r.executed && !r.mayHold()
}

// servesOnlyCaller reports whether the request is useless without its caller. A release or a job's
// result also serves the next holder.
func (r *Request) servesOnlyCaller() bool { return r.Op == Acquire || r.Op == Renew }

// rejected handles a non-retryable error. Another attempt of the same lock.take request may still
// be granted, unless the state machine has superseded it.
func (r *Request) rejected(x *exchange, err *coorddv1.Error) {
	if x.rejection == nil {
		x.rejection = err
		x.resendAt = never
		x.deadline = r.env.Now() + settleTimeout
	}
	if invalid(err) { // every attempt fails the same way
		r.inFlight = slices.DeleteFunc(r.inFlight, func(a attempt) bool { return a.of == x })
	}
	if x.effect != acquires || !r.awaitsResponse(x) {
		r.expire(x)
	}
}

// opensSession reports whether reply is a lock.take reply that opened a session.
func opensSession(reply proto.Message) bool {
	take, ok := reply.(*coorddv1.LockTakeReply)
	return ok && take.GetSession() != 0 && !take.GetRepeated()
}

// decidedByMachine reports whether a lock.take rejection came from the replicated state machine.
func decidedByMachine(err *coorddv1.Error) bool {
	switch err.GetCode() {
	case coorddv1.CodeLocked, coorddv1.CodeLimitMismatch, coorddv1.CodeQuota,
		coorddv1.CodeRequestReused, coorddv1.CodeDeadlineExceeded:
		return true
	}
	return false
}

func invalid(err *coorddv1.Error) bool {
	switch err.GetCode() {
	case coorddv1.CodeBadRequest, coorddv1.CodeBadName, coorddv1.CodeTooLarge:
		return true
	}
	return false
}
