package hold

import (
	"time"

	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/verb"
)

// withdraw releases the lock or cancels the wait of a failed acquire. The caller receives err if
// the cleanup is confirmed before the timeout, and an unknown outcome otherwise.
func (r *Request) withdraw(err *coorddv1.Error) {
	if isUnknown(err) {
		r.respond(Result{Err: err})
	}
	r.respondBy(unknown(err))
	confirm := func(closed bool) {
		if !closed || r.mayHold() {
			r.respond(unknown(err))
			return
		}
		r.fallbackAt = never
		r.reject(err)
	}
	if r.session.Session != 0 {
		r.abandonGrant(verb.StartRejected(err.GetCode()), confirm)
		return
	}
	r.findSession(CleanupTimeout, func(err *coorddv1.Error) {
		if err != nil || r.session.Session == 0 {
			confirm(err == nil)
			return
		}
		r.closeSession(confirm)
	})
}

// findSession finds the session for the request's nonce without opening a new session. Since command
// version 7, the lookup also supersedes in-flight lock.take requests and, for a release, blocks
// further use of the key.
func (r *Request) findSession(timeout time.Duration, then func(*coorddv1.Error)) {
	if r.secret == nil {
		r.secret = r.env.Secret()
	}
	request := func(r *Request) proto.Message {
		m := r.takeRequest(r.env.Index())
		m.NotAfter = 1
		m.Abandon = r.Op == Release && m.AfterIndex != 0 // 1 is an expired deadline
		return m
	}
	r.call(&exchange{verb: verb.LockTake, name: r.Name, request: request, deadline: r.env.Now() + timeout,
		then: func(res response) {
			switch reply, _ := res.reply.(*coorddv1.LockTakeReply); {
			case reply.GetSession() != 0:
				r.fence = reply.GetFence()
				then(r.adopt(reply))
			case res.err == nil || res.err.GetCode() == coorddv1.CodeDeadlineExceeded:
				then(nil)
			default:
				then(res.err)
			}
		}})
}

// closeSession closes the request's session and reports to the callback whether the session is
// confirmed closed.
func (r *Request) closeSession(then func(closed bool)) {
	r.close(CleanupTimeout, func(res response) {
		closed := res.err == nil || sessionGone(res.err)
		if closed {
			r.session = Token{}
		}
		then(closed)
	})
}

func (r *Request) close(timeout time.Duration, then func(response)) {
	m := &coorddv1.SessionCloseRequest{Session: r.session.Session, Secret: r.session.Secret,
		Cluster: r.session.Cluster, ForgetNonce: r.ForgetNonce}
	x := &exchange{verb: verb.SessionClose, effect: writes, message: m, deadline: r.env.Now() + timeout, then: then}
	if r.ForgetNonce != nil {
		first := r.attempts + 1
		x.then = func(res response) {
			// A leader that was rolled back rejects the nonce before this node learns its version.
			if res.err.GetCode() == coorddv1.CodeBadRequest {
				r.executed = r.executed || r.attempts > first // by an earlier leader
				r.ForgetNonce = nil
				r.close(timeout, then)
				return
			}
			then(res)
		}
	}
	r.call(x)
}

// leaveQueue cancels the wait of a request with an idempotency key after its caller disconnects. A
// granted lock is kept, because a retry may have received the grant.
func (r *Request) leaveQueue() {
	cancel := func() {
		// All requests with this key send the same cancel command. If the sequence number is taken,
		// the lock was already granted and there is nothing to cancel.
		m := &coorddv1.LockCancelRequest{Session: r.session.Session, Secret: r.session.Secret,
			Seq: TakeSeq + 1, Ack: TakeSeq, Ticket: TakeSeq}
		r.call(&exchange{verb: verb.LockCancel, name: r.Name, effect: writes, message: m,
			deadline: r.env.Now() + CleanupTimeout, then: func(response) {}})
	}
	if r.session.Session != 0 {
		cancel()
		return
	}
	r.findSession(CleanupTimeout, func(err *coorddv1.Error) {
		// Do not cancel another request's wait.
		if err == nil && r.session.Session != 0 && !r.sessionReused {
			cancel()
		}
	})
}
