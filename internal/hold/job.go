package hold

import (
	"cmp"
	"strings"

	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/verb"
)

// readJob reads the job's state. If fence is nonzero, the leader also verifies that the holder may
// start the job. The first read pins the job key.
func (r *Request) readJob(fence uint64, then func(*coorddv1.LockOnceReply, *coorddv1.Error)) {
	m := proto.CloneOf(r.Job)
	if m.Fence, m.Cluster = fence, r.Token.Cluster; r.jobKey != "" {
		m = &coorddv1.LockOnceRequest{Key: r.jobKey, Fence: fence, Keep: m.Keep, Cluster: m.Cluster}
	}
	r.call(&exchange{verb: verb.LockOnce, name: r.Name, message: m, then: func(res response) {
		reply, _ := res.reply.(*coorddv1.LockOnceReply)
		if res.err == nil {
			r.jobKey, r.jobWarning = reply.GetKey(), cmp.Or(r.jobWarning, reply.GetWarning())
		} else if res.err.GetCode() == coorddv1.CodeBadRequest && strings.HasPrefix(res.err.GetMessage(), "unknown field") {
			res.err = errorf(coorddv1.CodeBadRequest, "the leader runs a release that does not support cron, timezone or time: upgrade all nodes first")
		}
		then(reply, res.err)
	}})
}

func jobDone(job *coorddv1.LockOnceReply) Result {
	return Result{JobKey: job.GetKey(), JobDone: true, Mark: job.GetMark()}
}

// beginJob acquires the lock unless the job has already completed.
func (r *Request) beginJob() {
	r.readJob(0, func(job *coorddv1.LockOnceReply, err *coorddv1.Error) {
		switch {
		case err.GetCode() == coorddv1.CodeTimeOverflow && r.Key != nil:
			r.resumeJob(err)
		case err != nil:
			r.fail(err)
		case job.GetMark() == nil:
			r.acquire()
		case r.Key == nil:
			r.respond(jobDone(job))
		default: // an earlier request with this key may hold the lock
			r.lookUp(r.Timeout, func(err *coorddv1.Error) {
				switch {
				case err != nil && err.GetRetryable():
					r.fail(err)
				case r.session.Session == 0:
					r.respond(jobDone(job))
				case r.jobKey != job.GetKey(): // the session belongs to an earlier period
					r.acquire()
				default:
					r.skipJob(job)
				}
			})
		}
	})
}

// resumeJob continues the job of an earlier request with this key, or responds with clockErr if no
// such request exists. A late retry may carry the first request's timestamp, which is stale by
// then.
func (r *Request) resumeJob(clockErr *coorddv1.Error) {
	r.lookUp(r.Timeout, func(err *coorddv1.Error) {
		switch {
		case err != nil && err.GetRetryable():
			r.fail(err)
		case r.session.Session == 0 || r.jobKey == "":
			r.respond(Result{Err: clockErr})
		default:
			r.acquire()
		}
	})
}

// confirmJob verifies, while holding the lock, that the job has not completed.
func (r *Request) confirmJob() {
	r.readJob(r.fence, func(job *coorddv1.LockOnceReply, err *coorddv1.Error) {
		switch {
		case err == nil && job.GetMark() == nil:
			r.respond(r.grant())
		case err == nil:
			r.skipJob(job)
		case err.GetCode() == coorddv1.CodeNotHeld && r.Key != nil:
			// Return the earlier grant again, with a remaining time of zero.
			r.safe = 0
			r.respond(r.grant())
		case !err.GetRetryable() && !r.joined:
			r.withdraw(err)
		default: // another request with this key may have received the grant
			r.fail(err)
		}
	})
}

// skipJob releases a completed job's lock. The release precedes the response, because the
// caller may request the next job key immediately.
func (r *Request) skipJob(job *coorddv1.LockOnceReply) {
	r.respondBy(jobDone(job))
	r.closeSession(func(bool) { r.respond(jobDone(job)) })
}

// rejectJob responds with err, unless the holder has completed the job in the meantime.
func (r *Request) rejectJob(err *coorddv1.Error) {
	r.readJob(0, func(job *coorddv1.LockOnceReply, _ *coorddv1.Error) {
		if job.GetMark() != nil {
			r.respond(jobDone(job))
			return
		}
		r.respond(Result{Err: err})
	})
}

// finishJob writes the completion record for the token's job and releases the lock. The operation
// is idempotent.
func (r *Request) finishJob() {
	t := r.Token
	ours := func(job *coorddv1.LockOnceReply) bool { return job.GetMark().GetSession() == t.Session }
	done := func(seq, ack uint64) proto.Message {
		return &coorddv1.LockDoneRequest{Session: t.Session, Secret: t.Secret, Cluster: t.Cluster, Seq: seq, Ack: ack, Fence: r.fence, Key: r.jobKey, Keep: r.Job.GetKeep()}
	}
	// Check for the completion record even on error, because an unanswered attempt or a concurrent
	// retry may have written it.
	conclude := func(err *coorddv1.Error) {
		r.readJob(0, func(job *coorddv1.LockOnceReply, unread *coorddv1.Error) {
			switch {
			case err == nil || ours(job):
				r.afterwards = t
				r.respond(Result{JobKey: r.jobKey, JobDone: true, Mark: job.GetMark()})
			case unread != nil && r.executed:
				r.respond(unknown(err))
			default:
				r.fail(r.notHeld(err))
			}
		})
	}
	r.readJob(0, func(job *coorddv1.LockOnceReply, err *coorddv1.Error) {
		switch {
		case err != nil:
			r.fail(err)
		case ours(job):
			r.respond(jobDone(job))
		case job.GetRunning().GetSession() != t.Session:
			r.fail(errorf(coorddv1.CodeNotHeld, "lock %q is not held with this token for key %q: the token belongs to another job, or the lock was released or lost", r.Name, r.jobKey))
		default:
			// To save a round trip, the first attempt skips the keepalive and guesses the next
			// sequence number. A cached success is trustworthy, because it can only come from an
			// identical lock.done. A cached rejection may be stale.
			r.fence = job.GetRunning().GetFence()
			first := &exchange{verb: verb.LockDone, name: r.Name, effect: writes, message: done(TakeSeq+1, TakeSeq)}
			first.then = func(res response) {
				if res.err == nil || res.err.GetRetryable() || sessionGone(res.err) {
					conclude(res.err)
					return
				}
				r.command(verb.LockDone, done, conclude)
			}
			r.call(first)
		}
	})
}
