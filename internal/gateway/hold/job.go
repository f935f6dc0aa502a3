package hold

import (
	"maps"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/verb"
)

// readJob reads the job's state. If fence is nonzero, the leader also verifies that the holder may
// start the job. The first read pins the job key.
func (r *Request) readJob(fence uint64, then func(*coorddv1.LockOnceReply, *coorddv1.Error)) {
	var sent *coorddv1.LockOnceRequest
	request := func(r *Request) proto.Message {
		sent = r.onceRequest(fence)
		return sent
	}
	r.call(&exchange{verb: verb.LockOnce, name: r.Name, request: request, then: func(res response) {
		reply, _ := res.reply.(*coorddv1.LockOnceReply)
		unknownField := verb.IsUnknownField(res.err.GetCode(), res.err.GetMessage(), res.err.GetDetails())
		switch {
		case res.err == nil:
			r.jobKey = reply.GetKey()
			r.jobStatus = reply
			r.addWarning(reply.GetWarning())
		case res.err.GetCode() == coorddv1.CodeBadRequest && sent.GetCron() == "" && sent.GetElapsed() != nil:
			r.omitElapsed = true
			r.readJob(fence, then)
			return
		case unknownField && r.Job.ByTime != nil && !r.omitByTime:
			r.omitByTime = true
			r.readJob(fence, then)
			return
		case unknownField:
			tooOld := errorf(coorddv1.CodeBadRequest,
				"the leader runs a release that does not support cron, timezone or time: upgrade all nodes first")
			res.err = verb.WithReason(tooOld, verb.ReasonLeaderTooOld)
		}
		if r.omitByTime && r.Job.GetByTime() {
			r.addWarning("the leader runs a release that ignores by_time, so an edited schedule may repeat a run")
		}
		// The next read may reach an upgraded leader.
		r.omitByTime = false
		r.omitElapsed = false
		then(reply, res.err)
	}})
}

// onceRequest builds one attempt of a lock.once request.
func (r *Request) onceRequest(fence uint64) *coorddv1.LockOnceRequest {
	m := proto.CloneOf(r.Job)
	if r.jobKey != "" {
		m = &coorddv1.LockOnceRequest{Key: r.jobKey, Keep: m.Keep, ByTime: m.ByTime}
	}
	m.Fence = fence
	m.Cluster = r.Token.Cluster
	if r.omitByTime {
		m.ByTime = nil
	}
	// A late attempt must select the run that the request was for, and pass the leader's clock check.
	elapsed := r.env.Now() - r.startedAt
	if m.Time.IsValid() {
		m.Time = timestamppb.New(m.Time.AsTime().Add(elapsed))
	}
	m.Elapsed = nil
	if waited := r.Job.GetElapsed().AsDuration() + elapsed; m.Cron != "" || m.Key != "" && r.reportsElapsed(waited) {
		m.Elapsed = durationpb.New(waited)
	}
	return m
}

// reportsElapsed reports whether a read of a resolved key states how long the start has waited.
func (r *Request) reportsElapsed(waited time.Duration) bool {
	unknown := r.mayHaveWaitedBefore() && !r.reportOwnWait
	return r.Op == Acquire && !r.omitElapsed && !unknown &&
		verb.ReportsElapsed(waited, r.Job.GetKeep() != nil, r.Job.GetKey())
}

// mayHaveWaitedBefore reports whether the caller sent a scheduled key without elapsed. If the request
// is a retry, that caller may have waited far longer than this request.
func (r *Request) mayHaveWaitedBefore() bool {
	return r.Job.GetElapsed() == nil && verb.HasScheduledTime(r.Job.GetKey())
}

// readJobAsHolder reads the job's state under its lock. If this request has waited and its caller may
// have waited before, one read cannot cover both waits. The leader rejects a start only with elapsed,
// and counts a mark that expired before this request only without elapsed.
func (r *Request) readJobAsHolder(then func(*coorddv1.LockOnceReply, *coorddv1.Error)) {
	const shortestKeep = time.Second
	if !r.mayHaveWaitedBefore() || r.env.Now()-r.startedAt < shortestKeep {
		r.readJob(r.fence, then)
		return
	}
	r.reportOwnWait = true
	r.readJob(r.fence, func(job *coorddv1.LockOnceReply, err *coorddv1.Error) {
		r.reportOwnWait = false
		if err != nil || job.GetMark() != nil {
			then(job, err)
			return
		}
		r.readJob(r.fence, then)
	})
}

// addWarning adds a warning about a job's start to the result, unless an earlier read returned the
// same text.
func (r *Request) addWarning(warning string) {
	if r.Op != Acquire || strings.Contains(r.jobWarning, warning) {
		return
	}
	if r.jobWarning != "" {
		r.jobWarning += "; "
	}
	r.jobWarning += warning
}

// keepMetadata passes the retention from the start of a job to its end.
const keepMetadata = "once.keep"

// addSchedule adds a job's schedule and retention to the metadata of its hold, if they fit.
func addSchedule(metadata map[string]string, job *coorddv1.LockOnceRequest) {
	if keep := job.GetKeep(); keep != nil {
		defer addIfFits(metadata, map[string]string{keepMetadata: keep.AsDuration().String()})
	}
	if job.GetByTime() {
		addIfFits(metadata, map[string]string{coorddv1.OnceByTimeMetadata: "true"})
	}
	if job.GetCron() == "" {
		return
	}
	schedule := map[string]string{coorddv1.OnceCronMetadata: job.GetCron()}
	if job.GetTimezone() != "" {
		schedule[coorddv1.OnceZoneMetadata] = job.GetTimezone()
	}
	addIfFits(metadata, schedule)
}

func addIfFits(metadata, extra map[string]string) {
	if metadataBytes(metadata)+metadataBytes(extra) <= verb.MaxMetadataBytes {
		maps.Copy(metadata, extra)
	}
}

func metadataBytes(metadata map[string]string) (size int) {
	for _, key := range slices.Sorted(maps.Keys(metadata)) {
		size += len(key) + len(metadata[key])
	}
	return size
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
			r.findSession(r.Timeout, func(err *coorddv1.Error) {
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
	r.findSession(r.Timeout, func(err *coorddv1.Error) {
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
	r.readJobAsHolder(func(job *coorddv1.LockOnceReply, err *coorddv1.Error) {
		switch {
		case err == nil && job.GetMark() == nil:
			r.respond(r.grant())
		case err == nil:
			r.skipJob(job)
		case err.GetCode() == coorddv1.CodeNotHeld && r.Key != nil:
			// Return the earlier grant again, with a remaining time of zero.
			r.safe = 0
			r.respond(r.grant())
		case err.GetRetryable() && r.mayAwaitLeader():
			// The next successful poll renews the lease and repeats this read.
			r.fence = 0
			r.wait()
		case !err.GetRetryable() && !r.sessionReused:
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
	respond := func(bool) { r.respond(jobDone(job)) }
	if job.GetMark().GetExpiresIn().AsDuration() > 0 { // the cluster records no attempt
		r.closeSession(respond)
		return
	}
	r.abandonGrant(verb.JobAlreadyCompleted, respond)
}

// abandonGrant is like closeSession, but first records why a job that holds its lock does not start.
func (r *Request) abandonGrant(reason string, then func(closed bool)) {
	if r.Job == nil || r.fence == 0 {
		r.closeSession(then)
		return
	}
	t := r.session
	deadline := r.env.Now() + reportTimeout
	r.probeRecording(deadline, func(recording bool, _ *coorddv1.Error) {
		if !recording {
			r.closeSession(then)
			return
		}
		m := &coorddv1.LockFailRequest{Session: t.Session, Secret: t.Secret, Cluster: t.Cluster,
			Seq: TakeSeq + 1, Ack: TakeSeq, Fence: r.fence, Reason: reason}
		// The close releases the lock if the report fails.
		r.call(&exchange{verb: verb.LockFail, name: r.Name, effect: writes, message: m, deadline: deadline,
			then: func(response) { r.closeSession(then) }})
	})
}

// probeRecording reports whether the leader serves lock.fail. An old leader does not subscribe to
// that verb, which is indistinguishable from an outage. A deadline of 0 selects the default.
func (r *Request) probeRecording(deadline time.Duration, then func(bool, *coorddv1.Error)) {
	if r.env.VersionLimit() >= verb.LockFail.Since {
		then(true, nil)
		return
	}
	probe := &coorddv1.LockOnceRequest{Key: verb.ProbeKey, Cluster: r.Token.Cluster}
	r.call(&exchange{verb: verb.LockOnce, name: r.Name, message: probe, deadline: deadline, then: func(res response) {
		reply, _ := res.reply.(*coorddv1.LockOnceReply)
		then(reply.GetRecording(), res.err)
	}})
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

// finishJob writes the mark for the token's job and releases the lock. The operation
// is idempotent.
func (r *Request) finishJob() {
	t := r.Token
	keep := r.Job.GetKeep()
	completedByToken := func(job *coorddv1.LockOnceReply) bool { return job.GetMark().GetSession() == t.Session }
	done := func(seq, ack uint64) proto.Message {
		return &coorddv1.LockDoneRequest{Session: t.Session, Secret: t.Secret, Cluster: t.Cluster, Seq: seq, Ack: ack,
			Fence: r.fence, Key: r.jobKey, Keep: keep}
	}
	// Check for the mark even on error, because an unanswered attempt or a concurrent
	// retry may have written it.
	checkCompletion := func(err *coorddv1.Error) {
		r.readJob(0, func(job *coorddv1.LockOnceReply, readErr *coorddv1.Error) {
			switch {
			case err == nil || completedByToken(job):
				r.closeAfter = t
				r.respond(Result{JobKey: r.jobKey, JobDone: true, Mark: job.GetMark()})
			case readErr != nil && r.executed:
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
		case completedByToken(job):
			r.respond(jobDone(job))
		case job.GetRunning().GetSession() != t.Session:
			r.fail(errorf(coorddv1.CodeNotHeld, "lock %q is not held with this token for key %q: "+
				"the token belongs to another job, or the lock was released or lost", r.Name, r.jobKey))
		default:
			if atStart, err := time.ParseDuration(job.GetRunning().GetMetadata()[keepMetadata]); err == nil && keep == nil {
				keep = durationpb.New(atStart)
			}
			// To save a round trip, the first attempt skips the keepalive and guesses the next
			// sequence number. A cached success is trustworthy, because it can only come from an
			// identical lock.done. A cached rejection may be stale.
			r.fence = job.GetRunning().GetFence()
			first := &exchange{verb: verb.LockDone, name: r.Name, effect: writes, message: done(TakeSeq+1, TakeSeq)}
			first.then = func(res response) {
				if res.err == nil || res.err.GetRetryable() || sessionGone(res.err) {
					checkCompletion(res.err)
					return
				}
				r.command(verb.LockDone, done, checkCompletion)
			}
			r.call(first)
		}
	})
}

// failJob records why the token's job failed, and releases the lock. If the cluster cannot record
// the failure, failJob only releases the lock. The operation is idempotent.
func (r *Request) failJob() {
	t := r.Token
	fail := func(seq, ack uint64) proto.Message {
		return &coorddv1.LockFailRequest{Session: t.Session, Secret: t.Secret, Cluster: t.Cluster, Seq: seq, Ack: ack,
			Fence: r.fence, ExitCode: r.Failure.ExitCode, Reason: r.Failure.GetReason()}
	}
	release := func(err *coorddv1.Error) {
		if err.GetRetryable() {
			r.fail(err)
			return
		}
		r.closeAfter = Token{}
		r.release()
	}
	r.probeRecording(0, func(recording bool, err *coorddv1.Error) {
		if recording {
			r.command(verb.LockFail, fail, release)
			return
		}
		release(err)
	})
}
