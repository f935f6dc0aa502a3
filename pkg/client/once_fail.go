package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"strings"

	"google.golang.org/protobuf/types/known/durationpb"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/callopt"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/pkg/client/internal/clock"
)

// maxReasonBytes is the length at which the cluster truncates a failure's reason.
const maxReasonBytes = 128

// Fail is like [Lock.Unlock], and also records why the attempt failed. If the cluster does not
// support or permit the report, Fail only releases the lock.
//
// The recorded reason is the type of cause, because messages can contain secrets. An error in cause's
// chain can supply another reason, of up to 128 bytes, with a method FailureReason() string, and an
// exit code with a method ExitCode() int, as *exec.ExitError does. cause may be nil.
func (j *Job) Fail(ctx context.Context, cause error) (err error) {
	defer func() { j.reportResult(ctx, "failed", cause, err) }()
	if !j.recording {
		return j.Lock.Unlock(ctx)
	}
	if err := j.report(ctx, cause); err != nil {
		return errors.Join(err, j.Lock.Unlock(ctx))
	}
	return j.Lock.Unlock(ctx) // waits for the result
}

// report submits lock.fail, unless the cluster already knows how the attempt ended.
func (j *Job) report(ctx context.Context, cause error) error {
	if j.Valid() != nil {
		return j.reportMaxHold(ctx, cause)
	}
	c, err := j.failCall(exitCodeOf(cause), failureReason(cause))
	if err == nil {
		j.releaseWith(c)
	}
	return err
}

// reportMaxHold acknowledges an expired MaxHold with lock.fail. The client's deadline precedes the
// cluster's, so a plain release would hide the cause.
func (j *Job) reportMaxHold(ctx context.Context, cause error) error {
	if errors.Is(j.Valid(), ErrForced) || !j.claimAcknowledgment() {
		return nil
	}
	c, err := j.failCall(exitCodeOf(cause), cmp.Or(customReason(cause), verb.JobMaxHold))
	if err != nil {
		return err
	}
	j.submitRelease(c, func(error) {}) // the cluster ends the hold by itself otherwise
	ctx, cancel := clock.WithTimeout(ctx, j.s.c.clock, cancelTimeout, errCallTimeout)
	defer cancel()
	select {
	case <-c.done:
	case <-ctx.Done():
	}
	return nil
}

// failCall returns a lock.fail command for the job.
func (j *Job) failCall(exitCode *int32, reason string) (*call, error) {
	c, err := newCall(verb.LockFail, j.Name(),
		&coorddv1.LockFailRequest{Fence: j.Fence(), ExitCode: exitCode, Reason: reason})
	if err != nil {
		return nil, err
	}
	// An external NATS server may not route lock.fail, so an unanswered report becomes a release.
	// For a reentrant lock, the two commands could release two levels.
	if s := j.s; !j.isReentrant() {
		timer := s.c.clock.AfterFunc(s.cfg.timeout/2, func() {
			s.mu.Lock()
			defer s.mu.Unlock()
			c.abandoned = true
		})
		c.onDone = func() { timer.Stop() }
	}
	return c, nil
}

func (j *Job) isReentrant() bool {
	j.s.mu.Lock()
	defer j.s.mu.Unlock()
	return j.hold.Reentrant
}

// releaseWith ends the hold and submits c, a command that releases the lock. The result is false if
// the hold had already ended.
func (j *Job) releaseWith(c *call) bool {
	if j.Valid() != nil || !j.end(ErrReleased) {
		return false
	}
	j.s.mu.Lock()
	j.stopTimerLocked()
	j.s.core.Leave(&j.hold)
	j.release = c
	j.s.mu.Unlock()
	j.submitRelease(c, j.finishRelease)
	return true
}

// submitRelease submits c. A rejected command leaves the lock held, so lock.done falls back to
// lock.fail, and lock.fail to a release.
func (j *Job) submitRelease(c *call, done func(error)) {
	cleanup := c.onDone
	c.onDone = func() {
		if cleanup != nil {
			cleanup()
		}
		reentrant := j.isReentrant()
		// If lock.fail has released this level, a release would end the level of another holder.
		mayHaveReleased := c.verb == verb.LockFail && isUnknown(c.err)
		if c.err == nil || reentrant && mayHaveReleased {
			done(c.err)
		} else if report := j.rejectedMarkCall(c); report != nil {
			j.submitRelease(report, done)
		} else {
			j.s.releaseAfter(c, j.Fence(), reentrant, done)
		}
	}
	j.s.submit(c)
}

// rejectedMarkCall returns the report for a failed command, or nil unless the command is a lock.done
// that left the lock held.
func (j *Job) rejectedMarkCall(failed *call) *call {
	code := codeOf(failed.err)
	stillHeld := code != "" && code != coorddv1.CodeNotHeld && !sessionGone(failed.err) && !isUnknown(failed.err)
	if failed.verb != verb.LockDone || !j.recording || !stillHeld {
		return nil
	}
	report, err := j.failCall(nil, verb.MarkRejected(code))
	if err != nil {
		j.s.cfg.log.Warn("failed to report a rejected mark", "lock", j.Name(), "error", err)
	}
	return report
}

// startFailure is the reason of an attempt that ends between the grant and the job's start.
type startFailure string

func (f startFailure) Error() string         { return string(f) }
func (f startFailure) FailureReason() string { return string(f) }

// abandon releases a lock under which the job does not start, and records err as the reason.
func (b *jobStart) abandon(l *Lock, err error) {
	reason := verb.JobStartCanceled
	if done, ok := errors.AsType[*DoneError](err); ok {
		if done.Mark.ExpiresIn > 0 { // the cluster records no attempt
			l.discard()
			return
		}
		reason = verb.JobAlreadyCompleted
	} else if code := codeOf(err); code != "" {
		reason = verb.StartRejected(code)
	}
	ctx, cancel := clock.WithTimeout(context.Background(), b.clock, cancelTimeout, errCallTimeout)
	defer cancel()
	c, _ := b.p.provider.clientConfig()
	j := &Job{Lock: l, recording: b.recording || c.hasVerb(verb.LockFail)}
	if !j.recording && l.Valid() == nil {
		// A cluster starts recording with its first job, which may be this one.
		probeCtx := callopt.With(ctx, func(o *callopt.Options) { o.Upkeep = true })
		r, probeErr := b.p.requestOnce(probeCtx, b.name, &coorddv1.LockOnceRequest{Key: verb.ProbeKey})
		j.recording = probeErr == nil && r.GetRecording()
	}
	// The caller receives err. On failure, the release continues in the background.
	_ = j.Fail(ctx, startFailure(reason))
}

// reportRejectedSession lets the cluster record that a quota rejected the job's session. A
// session.open names no job, so the client sends a lock.take, which the same quota rejects.
func (b *jobStart) reportRejectedSession(ctx context.Context) {
	c, cfg := b.p.provider.clientConfig()
	if _, explicit := b.p.provider.(*Session); explicit || !b.recording || c.liveSession() != nil {
		return
	}
	ctx, cancel := clock.WithTimeout(ctx, b.clock, cancelTimeout, errCallTimeout)
	defer cancel()
	take := &coorddv1.LockTakeRequest{Ttl: durationpb.New(cfg.ttl), Owner: cfg.owner, Cluster: c.clusterID(),
		Mode: coorddv1.Mode_EXCLUSIVE, Metadata: b.metadata()}
	var grant coorddv1.LockTakeReply
	_, err := c.request(ctx, cfg, verb.LockTake, b.name, take, &grant)
	if err == nil { // the quota has room again, but the caller has no session for the job
		const seq = 2 // follows the lock.take
		fail := &coorddv1.LockFailRequest{Session: grant.GetSession(), Secret: grant.GetSecret(), Seq: seq, Ack: seq - 1,
			Fence: grant.GetFence(), Reason: verb.StartRejected(coorddv1.CodeQuota)}
		_, failErr := c.request(ctx, cfg, verb.LockFail, b.name, fail, new(coorddv1.LockReleaseReply))
		end := &coorddv1.SessionCloseRequest{Session: grant.GetSession(), Secret: grant.GetSecret()}
		_, closeErr := c.request(ctx, cfg, verb.SessionClose, "", end, new(coorddv1.SessionCloseReply))
		err = errors.Join(failErr, closeErr)
	}
	if code := codeOf(err); err != nil && code != coorddv1.CodeQuota && code != coorddv1.CodeLocked {
		cfg.log.Warn("failed to record a rejected start", "lock", b.name, "error", err)
	}
}

func exitCodeOf(err error) *int32 {
	var exit interface{ ExitCode() int }
	if !errors.As(err, &exit) || exit.ExitCode() < 0 { // os/exec reports a signal as -1
		return nil
	}
	return new(int32(exit.ExitCode()))
}

// customReason returns the reason that an error in err's chain supplies, or "".
func customReason(err error) string {
	var custom interface{ FailureReason() string }
	if !errors.As(err, &custom) {
		return ""
	}
	reason := custom.FailureReason()
	return strings.ToValidUTF8(reason[:min(len(reason), maxReasonBytes)], "")
}

// failureReason describes err without the text of its message.
func failureReason(err error) string {
	if reason := customReason(err); err == nil || reason != "" {
		return reason
	}
	for _, known := range []error{errJobPanicked, context.Canceled, context.DeadlineExceeded} {
		if errors.Is(err, known) {
			return known.Error()
		}
	}
	wrapper := reflect.TypeOf(fmt.Errorf("%w", context.Canceled))
	for reflect.TypeOf(err) == wrapper && errors.Unwrap(err) != nil {
		err = errors.Unwrap(err)
	}
	return fmt.Sprintf("%T", err)
}
