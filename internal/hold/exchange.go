package hold

import (
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/session"
	"github.com/coordd/coordd/internal/verb"
)

// settleTimeout is how long the rejection of a take waits for the responses to attempts that could still be granted.
const settleTimeout = 2 * time.Second

// effect is what an attempt may do in the cluster.
type effect uint8

const (
	reads    effect = iota // changes nothing that a caller can see
	writes                 // changes a session that exists
	acquires               // may open a session
)

// exchange is one command, resent until it has a final response.
type exchange struct {
	verb    *verb.Spec
	name    string
	effect  effect
	request func() proto.Message // built for each attempt
	then    func(response)

	tries              session.Retry
	resendAt, deadline time.Duration
	latest             uint64          // attempt
	backoff            bool            // the latest attempt was turned away
	lastErr            *coorddv1.Error // why an attempt was turned away
	rejection          *coorddv1.Error // final, but waiting for other attempts
}

// response ends an exchange, with either reply or err.
type response struct {
	reply proto.Message
	sent  time.Duration // of the attempt that was answered
	err   *coorddv1.Error
}

// attempt is one message in flight.
type attempt struct {
	id    uint64
	of    *exchange
	sent  time.Duration
	reply proto.Message
	once  bool // a take with after_index
}

// call begins an exchange in place of the current one.
func (r *Request) call(x *exchange) {
	r.end()
	if x.deadline == 0 {
		x.deadline = r.env.Now() + r.Timeout
	}
	x.tries, r.current = session.NewRetry(0), x
	r.send(x)
}

func fixed(m proto.Message) func() proto.Message { return func() proto.Message { return m } }

// end ends the current exchange. Unanswered takes stay open: they decide whether a rejection is definite.
func (r *Request) end() {
	r.current = nil
	r.open = slices.DeleteFunc(r.open, func(a attempt) bool {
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
	request := x.request()
	a := attempt{id: r.attempts, of: x, sent: r.env.Now(), reply: x.verb.NewReply()}
	if take, ok := request.(*coorddv1.LockTakeRequest); ok {
		a.once = take.GetAfterIndex() != 0
	}
	x.latest, x.backoff, x.resendAt = a.id, false, a.sent+x.tries.Wait
	r.open = append(r.open, a)
	if err := r.env.Send(a.id, x.verb.Name, x.name, request, a.reply); err != nil {
		r.Receive(a.id, err)
	}
}

func (r *Request) resend(x *exchange) {
	if !x.backoff {
		x.tries.TimedOut()
		r.env.Unanswered()
	}
	r.send(x)
}

// unanswered reports whether an attempt of an exchange may have been executed without a response.
func (r *Request) unanswered(x *exchange) bool {
	return slices.ContainsFunc(r.open, func(a attempt) bool { return a.of == x })
}

// expire ends an exchange without a final response.
func (r *Request) expire(x *exchange) {
	err := x.lastErr
	switch {
	case x.rejection != nil:
		err = x.rejection
	case r.unanswered(x):
		err = errorf(coorddv1.CodeTimeout, "%s timed out: the leader did not respond", x.verb)
	}
	r.finish(x, response{err: err})
}

// Receive handles the response to an attempt: err, or the reply that the driver has decoded. "No responders" is NOT_LEADER.
func (r *Request) Receive(id uint64, err *coorddv1.Error) {
	i := slices.IndexFunc(r.open, func(a attempt) bool { return a.id == id })
	if i < 0 || isUnknown(err) {
		return
	}
	a, x := r.open[i], r.open[i].of
	if x != r.current && err == nil && opensSession(a.reply) {
		return // the attempt stays open, as the request may hold something
	}
	r.open = slices.Delete(r.open, i, i+1)
	if a.once && (err == nil || decidedByMachine(err)) {
		// The state machine has recorded the nonce, and supersedes all earlier takes.
		r.open = slices.DeleteFunc(r.open, func(b attempt) bool { return b.once && b.of.effect == acquires && (b.of == x || b.id < id) })
	}
	switch {
	case x != r.current:
	case err == nil:
		r.finish(x, response{reply: a.reply, sent: a.sent})
	case err.GetRetryable() && x.rejection == nil:
		r.notExecuted(x, id, err)
	default:
		r.rejected(x, err)
	}
}

// notExecuted handles an attempt that was certainly not executed.
func (r *Request) notExecuted(x *exchange, id uint64, err *coorddv1.Error) {
	x.lastErr = err
	if id == x.latest {
		x.backoff, x.resendAt = true, r.env.Now()+r.env.Jitter(x.tries.Rejected())
	}
	if cleanup := r.responded || r.fallbackAt != never; !cleanup && !r.unanswered(x) && r.env.NoQuorum() {
		r.expire(x)
	}
}

// rejected handles a final error. Another attempt of the same take may still be granted, unless the state machine supersedes it.
func (r *Request) rejected(x *exchange, err *coorddv1.Error) {
	if x.rejection == nil {
		x.rejection, x.resendAt, x.deadline = err, never, r.env.Now()+settleTimeout
	}
	if invalid(err) { // every attempt gets the same
		r.open = slices.DeleteFunc(r.open, func(a attempt) bool { return a.of == x })
	}
	if x.effect != acquires || !r.unanswered(x) {
		r.expire(x)
	}
}

// opensSession reports whether the reply is that of a take that opened a session.
func opensSession(reply proto.Message) bool {
	take, ok := reply.(*coorddv1.LockTakeReply)
	return ok && take.GetSession() != 0 && !take.GetRepeated()
}

// decidedByMachine reports whether the rejection of a take comes from the replicated state machine.
func decidedByMachine(err *coorddv1.Error) bool {
	switch err.GetCode() {
	case coorddv1.CodeLocked, coorddv1.CodeLimitMismatch, coorddv1.CodeQuota, coorddv1.CodeRequestReused, coorddv1.CodeDeadlineExceeded:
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
