package hold

import (
	"time"

	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/verb"
)

// withdraw ends what a failed acquire holds or waits for. The caller gets err if that is confirmed in time.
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
		r.closeSession(confirm)
		return
	}
	r.lookUp(CleanupTimeout, func(err *coorddv1.Error) {
		if err != nil || r.session.Session == 0 {
			confirm(err == nil)
			return
		}
		r.closeSession(confirm)
	})
}

// lookUp finds the session of the request's nonce without opening one. From version 7 on it also supersedes the takes in flight,
// and that of a release blocks the key.
func (r *Request) lookUp(timeout time.Duration, then func(*coorddv1.Error)) {
	if r.secret == nil {
		r.secret = r.env.Secret()
	}
	request := func() proto.Message {
		m := r.takeRequest(r.env.Index())
		m.NotAfter, m.Abandon = 1, r.Op == Release && m.AfterIndex != 0 // 1 is long past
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

// closeSession closes the request's session, and reports whether the session is known to be gone.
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
	m := &coorddv1.SessionCloseRequest{Session: r.session.Session, Secret: r.session.Secret, Cluster: r.session.Cluster}
	r.call(&exchange{verb: verb.SessionClose, effect: writes, request: fixed(m), deadline: r.env.Now() + timeout, then: then})
}

// leaveQueue cancels the wait of a request with a key whose caller disconnected. A hold stays, since a retry may have received it.
func (r *Request) leaveQueue() {
	cancel := func() {
		// Every request sends the same cancel. If its seq is taken, the holder has used it, so there is no wait.
		m := &coorddv1.LockCancelRequest{Session: r.session.Session, Secret: r.session.Secret, Seq: TakeSeq + 1, Ack: TakeSeq, Ticket: TakeSeq}
		r.call(&exchange{verb: verb.LockCancel, name: r.Name, effect: writes, request: fixed(m),
			deadline: r.env.Now() + CleanupTimeout, then: func(response) {}})
	}
	if r.session.Session != 0 {
		cancel()
		return
	}
	r.lookUp(CleanupTimeout, func(err *coorddv1.Error) {
		if err == nil && r.session.Session != 0 && !r.joined { // the wait of another request stays
			cancel()
		}
	})
}
