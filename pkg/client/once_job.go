package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/verb"
)

// Job is the lock held while a job runs. Call [Job.Done] on success and [Job.Fail] otherwise, or let
// [Job.Run] do so. Unlock records a failure with a generic reason.
type Job struct {
	*Lock
	key       string // the key in the hold's metadata
	firstKey  string
	keep      *durationpb.Duration
	recording bool       // the cluster supports lock.fail
	result    *jobResult // nil without a hook
}

// Key returns the job's key. With [ByTime], all attempts of a run get the key of the first attempt,
// even if their schedules differ.
func (j *Job) Key() string { return cmp.Or(j.firstKey, j.key) }

// ScheduledTime returns the time of the scheduled run or period in UTC, or the zero time if the job
// has another kind of key.
func (j *Job) ScheduledTime() time.Time {
	begin, length, _ := strings.Cut(j.key, "/")
	at, timeErr := time.Parse(time.RFC3339, begin)
	d, lengthErr := time.ParseDuration(strings.TrimPrefix(length, "cron/"))
	if timeErr != nil || lengthErr != nil || d <= 0 {
		return time.Time{}
	}
	return at.UTC()
}

type jobContextKey struct{}

// JobFromContext returns the job whose function received ctx from [Client.Once] or [Job.Run], or nil.
func JobFromContext(ctx context.Context) *Job {
	j, _ := ctx.Value(jobContextKey{}).(*Job)
	return j
}

// errJobPanicked is the failure of a function that did not return, also through runtime.Goexit.
var errJobPanicked = errors.New("panic")

// Run calls f as [Client.Do] does. If f returns nil, Run calls [Job.Done]. If f fails or panics, Run
// calls [Job.Fail].
//
// A function that stops early must return an error, such as its context's. If f returns nil after
// ctx is done, Run stores the mark and logs a warning.
func (j *Job) Run(ctx context.Context, f func(context.Context, *Job) error) error {
	failure := errJobPanicked
	work := func(inner context.Context, _ *Lock) error {
		failure = f(inner, j)
		if failure != nil {
			return failure
		}
		canceled := ctx.Err() != nil
		// Record the finished work even if ctx is canceled.
		err := j.Done(context.WithoutCancel(ctx))
		if err == nil && canceled && !j.isFake() {
			j.s.cfg.warnAboutJob(ctx, j.Name(), j.Key(), "the job was marked done after its context was canceled, "+
				"so the work may be incomplete; return the context's error if the function stops early")
		}
		return err
	}
	release := func(ctx context.Context) error {
		err := j.Fail(ctx, failure)
		if failure == nil {
			return nil // Done has reported the result
		}
		return err
	}
	return j.doAndRelease(context.WithValue(ctx, jobContextKey{}, j), work, release)
}

// Done cancels the lock's context, then stores the job's mark and releases the lock in one
// log entry. It retries until the session ends or ctx is done. A nil result means that the
// mark is stored. After an error the job may run again.
func (j *Job) Done(ctx context.Context) (err error) {
	if j.isFake() {
		return releaseFake(j)
	}
	defer func() { j.reportResult(ctx, "done", nil, err) }()
	err = j.mark(ctx)
	if err == nil {
		return nil
	}
	// The mark may exist anyway, if Done was called twice or the session ended before the
	// response arrived.
	req := &coorddv1.LockOnceRequest{Key: j.key}
	if r, _ := j.s.requestOnce(ctx, j.Name(), req); r.GetMark().GetFence() == j.Fence() {
		return nil
	}
	return fmt.Errorf("failed to store the mark of job %q of %q: %w", j.key, j.Name(), err)
}

// Unlock releases the lock like [Lock.Unlock], so that the attempt counts as failed.
func (j Job) Unlock(ctx context.Context) error {
	err := j.Lock.Unlock(ctx)
	j.reportResult(ctx, "failed", nil, err)
	return err
}

func (j *Job) mark(ctx context.Context) error {
	c, err := newCall(verb.LockDone, j.Name(), &coorddv1.LockDoneRequest{Fence: j.Fence(), Key: j.key, Keep: j.keep})
	if err != nil {
		return err
	}
	if !j.releaseWith(c) {
		return j.Valid()
	}
	select {
	case <-c.done:
		if c.err == nil && j.result != nil {
			<-j.released // follows immediately
			j.s.awaitHoldReports(ctx, j.Lock)
		}
		if errors.Is(c.err, ErrNotHeld) || sessionGone(c.err) {
			return chain(ErrLockLost, c.err)
		}
		return c.err
	case <-ctx.Done():
		return chain(contextError(ctx), ErrOutcomeUnknown)
	}
}
