package hold

import (
	"slices"

	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/verb"
)

// keptReplies is the number of replies that a holder's session caches for retries of concurrent
// requests.
const keptReplies = 64

// keepalive renews the session and sets r.fence to the holder's fencing token, or to 0 if the lock
// is not held.
func (r *Request) keepalive(then func(*coorddv1.SessionReply, *coorddv1.Error)) {
	m := &coorddv1.SessionKeepaliveRequest{Session: r.session.Session, Secret: r.session.Secret, Cluster: r.session.Cluster}
	// The leader cannot foresee a keepalive that precedes a command. It foresees those of a waiter.
	urgent := r.Proclaim != nil || r.Failure != nil || r.Op == Finish
	r.call(&exchange{verb: verb.SessionKeepalive, effect: writes, urgent: urgent, message: m, then: func(res response) {
		if res.err != nil {
			then(nil, res.err)
			return
		}
		reply, until := res.reply.(*coorddv1.SessionReply), int64(0)
		r.ttl = reply.GetTtl().AsDuration()
		r.fence = 0
		for _, h := range reply.GetHolds() {
			if h.GetName() == r.Name {
				r.fence = h.GetFence()
				until = h.GetUntil()
			}
		}
		r.extendSafe(res.sent, reply.GetNow(), reply.GetDeadline(), until)
		if offset := reply.GetRenewOffset(); offset != nil {
			r.renewOffset = res.sent + offset.AsDuration()
		}
		then(reply, nil)
	}})
}

// held renews the token's session and fails with NOT_HELD unless the session holds the lock.
func (r *Request) held(then func(*coorddv1.SessionReply, *coorddv1.Error)) {
	r.session = r.Token
	r.keepalive(func(reply *coorddv1.SessionReply, err *coorddv1.Error) {
		if err == nil && r.fence == 0 && reply.GetIncomplete() {
			err = errorf(coorddv1.CodeBusy, "the leader did not list all locks of the session: retry")
		}
		if err == nil && r.fence == 0 {
			if ticketState(reply) != coorddv1.Wait_QUEUED {
				r.closeAfter = r.session
			}
			err = errorf(coorddv1.CodeNotHeld, "")
		}
		then(reply, err)
	})
}

// command executes a command exactly once in the token's session. Requests on several nodes share
// the session, so each request reads the highest sequence number and uses the next one. If another
// request uses that number first, the command is rejected and starts over. If the other request
// sent an identical command, that command was executed after this request started and satisfies
// both.
func (r *Request) command(v *verb.Spec, build func(seq, ack uint64) proto.Message, then func(*coorddv1.Error)) {
	r.held(func(session *coorddv1.SessionReply, err *coorddv1.Error) {
		if err != nil {
			then(err)
			return
		}
		seq := session.GetHighestSeq() + 1
		ack := max(seq, keptReplies+1) - keptReplies
		request := func(r *Request) proto.Message {
			// A full namespace narrows the window, and then has no room for the kept replies.
			if r.current.lastErr.GetCode() == coorddv1.CodeWindowFull {
				ack = seq
			}
			return build(seq, ack)
		}
		r.call(&exchange{verb: v, name: r.Name, effect: writes, request: request, then: func(res response) {
			switch code := res.err.GetCode(); {
			case code == coorddv1.CodeRequestReused && r.env.Now() < r.startedAt+r.Timeout:
				r.command(v, build, then)
			case code == coorddv1.CodeRequestReused || code == coorddv1.CodeRequestStale:
				then(errorf(coorddv1.CodeTimeout, "too many concurrent requests with the token for lock %q", r.Name))
			default:
				then(res.err)
			}
		}})
	})
}

// renew renews the token's lock and, if Proclaim is set, publishes the new value.
func (r *Request) renew() {
	then := func(err *coorddv1.Error) {
		if err != nil {
			r.fail(r.notHeld(err))
			return
		}
		r.respond(r.grant())
	}
	if r.Proclaim == nil {
		r.held(func(_ *coorddv1.SessionReply, err *coorddv1.Error) { then(err) })
		return
	}
	r.command(verb.ElectionProclaim, func(seq, ack uint64) proto.Message {
		t := r.Token
		return &coorddv1.ElectionProclaimRequest{Session: t.Session, Secret: t.Secret, Cluster: t.Cluster,
			Seq: seq, Ack: ack, Fence: r.fence, Value: r.Proclaim.GetValue()}
	}, then)
}

// notHeld translates a session error into a lock error.
func (r *Request) notHeld(err *coorddv1.Error) *coorddv1.Error {
	switch {
	case sessionGone(err), err.GetCode() == coorddv1.CodeNotHeld:
		return errorf(coorddv1.CodeNotHeld, "lock %q is not held with this token: the lock expired or was released", r.Name)
	case err.GetCode() == coorddv1.CodeDenied && err.GetLeader() != "":
		// Denied by the state machine, not by NATS.
		return errorf(coorddv1.CodeNotHeld, "invalid token for lock %q", r.Name)
	}
	return err
}

// release closes the session identified by a token or a key. The operation is idempotent. A caller
// that lost the lock receives NOT_HELD.
func (r *Request) release() {
	r.session = r.Token
	if r.session.Session != 0 {
		r.releaseSession()
		return
	}
	if r.Job == nil {
		r.releaseKey()
		return
	}
	r.readJob(0, func(_ *coorddv1.LockOnceReply, err *coorddv1.Error) {
		if err != nil {
			r.fail(err)
			return
		}
		r.releaseKey()
	})
}

func (r *Request) releaseKey() {
	r.session = Token{}
	r.findSession(r.Timeout, func(err *coorddv1.Error) {
		switch {
		case err != nil:
			r.fail(err)
		case r.session.Session == 0:
			r.respond(Result{})
		default:
			r.releaseSession()
		}
	})
}

func (r *Request) releaseSession() {
	r.close(r.Timeout, func(res response) {
		reply, _ := res.reply.(*coorddv1.SessionCloseReply)
		switch {
		case res.err != nil && res.err.GetCode() != coorddv1.CodeSessionExpired:
			r.fail(r.notHeld(res.err))
		case r.Token.Session == 0 && r.fence == 0:
			// The cluster deletes the key's record when a pending request ends, so block the key
			// explicitly to prevent reuse.
			r.releaseKey()
		case reply.GetReleased() > 0:
			r.respond(Result{})
		default:
			r.reportLoss()
		}
	})
}

// reportLoss responds to a release request that did not release a lock. The response is NOT_HELD if
// the lock's timeline still shows that the session lost the lock.
func (r *Request) reportLoss() {
	m := &coorddv1.LockWhyRequest{Cluster: r.session.Cluster}
	r.call(&exchange{verb: verb.LockWhy, name: r.Name, message: m, then: func(res response) {
		// After a permanent rejection, such as DENIED, no retry could learn more.
		if res.err.GetRetryable() {
			r.fail(res.err)
			return
		}
		reply, _ := res.reply.(*coorddv1.LockWhyReply)
		var result Result
		if slices.ContainsFunc(reply.GetTimeline(), func(t *coorddv1.Transition) bool {
			return t.GetSession() == r.session.Session &&
				(t.GetKind() == coorddv1.Transition_EXPIRED || t.GetKind() == coorddv1.Transition_FORCED)
		}) {
			result.Err = errorf(coorddv1.CodeNotHeld,
				"lock %q was lost before this release: the lock expired or was force-released", r.Name)
		}
		r.respond(result)
	}})
}
