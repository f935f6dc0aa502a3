package client

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/protocol/callopt"
	"github.com/coordd/coordd/internal/protocol/verb"
)

// ErrRunning means that another holder is running the job with the same key. A non-blocking
// [Client.Once] or [Client.BeginJob] returns it together with a *[LockedError].
var ErrRunning = errors.New("job is already running")

// DoneError is returned by [Client.BeginJob] when the job has already been completed.
type DoneError struct{ Mark Mark }

// Error reports which owner completed the job, and when.
func (e *DoneError) Error() string {
	return fmt.Sprintf("job %q of %q was already completed by %s at %s",
		e.Mark.Key, e.Mark.Name, e.Mark.Owner, e.Mark.DoneAt.Format(time.RFC3339))
}

// KeepMark sets how long a job's mark is retained, from 1 second to 10 years. After
// the mark expires, the job can run again with the same key. A call that has waited for longer
// than that never repeats the job: it fails with code REQUEST_STALE unless the job's history shows
// whether the job was completed.
//
// The default is 35 days. For a key from [Client.PeriodKey] or [Client.CronKey], it is ten times
// the period or interval, and at least one hour. The mark of a scheduled run is always retained
// for longer than its interval.
func KeepMark(d time.Duration) LockOption {
	return func(o *lockOptions) { o.keep = durationpb.New(d) }
}

// Cron declares a job's schedule, which the cluster stores in the job's record. The arguments are
// those of [Client.CronKey]. If the job's key is empty, the call uses the key of the run that was due
// when the call began, even if an outage delays the lookup.
func Cron(expr, timezone string) LockOption {
	return func(o *lockOptions) { o.jobOptions().cron = &cronSchedule{expr, timezone} }
}

// StartedAgo, with [Cron], states that the scheduler started the run d before the call.
func StartedAgo(d time.Duration) LockOption {
	return func(o *lockOptions) { o.jobOptions().startedAgo = d }
}

// Period makes a job use the key of the current period, as [Client.PeriodKey] defines it. The job's
// key must be empty. Unlike PeriodKey, the lookup is retried through outages.
func Period(d time.Duration) LockOption {
	return func(o *lockOptions) { o.jobOptions().period = &d }
}

// ByTime selects what identifies a run of a cron job. If enabled, the scheduled time alone does, so
// a time in both an old and an edited schedule runs once. Otherwise the whole key does, so
// two schedules can share a lock name.
//
// The default is like ByTime(false), but logs a warning if another schedule has completed the same
// time. Use ByTime with [Cron] and an empty key, because [Client.CronKey] always uses the default.
func ByTime(enabled bool) LockOption {
	return func(o *lockOptions) { o.jobOptions().byTime = &enabled }
}

// jobOptions are the lock options that select a job's run.
type jobOptions struct {
	cron       *cronSchedule
	startedAgo time.Duration
	period     *time.Duration
	byTime     *bool
}

type cronSchedule struct{ expr, timezone string }

// jobOptions allocates on demand, so that other locks do not pay for these fields.
func (o *lockOptions) jobOptions() *jobOptions {
	if o.job == nil {
		o.job = new(jobOptions)
	}
	return o.job
}

// OnceResult is the result of [Client.Once].
type OnceResult struct {
	Ran  bool  // whether this call ran the function
	Mark *Mark // of an earlier call, or nil
}

// Once runs the job identified by key once among all callers, under the named lock. If the key has
// no mark, Once waits for the lock, checks again, and runs f as [Client.Do] does. If f
// returns nil, Once stores the mark and releases the lock atomically. If f fails or panics,
// Once reports the failure as [Job.Fail] does, and the next caller runs the job. A nil error means
// that this call or an earlier one completed the job.
//
// For a scheduled job, pass an empty key with the [Cron] or [Period] option. f gets the key and the
// scheduled time from [JobFromContext].
//
// A successful job runs again if its holder crashes or loses the lock before the mark is
// stored. If that is harmful, f should check the fencing token and store the key together with
// its result; see docs/jobs.md.
func (p *primitives) Once(
	ctx context.Context, name, key string, f func(context.Context, *Lock) error, opts ...LockOption,
) (OnceResult, error) {
	j, err := p.BeginJob(ctx, name, key, opts...)
	if done, ok := errors.AsType[*DoneError](err); ok {
		return OnceResult{Mark: &done.Mark}, nil
	} else if err != nil {
		return OnceResult{}, err
	}
	return OnceResult{Ran: true}, j.Run(ctx, func(ctx context.Context, j *Job) error { return f(ctx, j.Lock) })
}

// BeginJob checks the key and acquires the lock like [Client.Once], for work that does not fit in a
// callback. If the job has already been completed, it returns a *[DoneError]. Like [Client.Lock],
// it keeps retrying through outages.
func (p *primitives) BeginJob(ctx context.Context, name, key string, opts ...LockOption) (j *Job, err error) {
	o, err := lockOptionsOf(coorddv1.Mode_EXCLUSIVE, false, opts)
	if err != nil {
		return nil, err
	}
	start := &jobStart{jobReader: p.newJobReader(name, *o.jobOptions()), key: key, chosenKey: key, options: o}
	start.began -= callopt.Of(ctx).Waited
	if err := start.validate(); err != nil {
		return nil, err
	}
	if _, cfg := p.provider.clientConfig(); cfg.hook != nil {
		began := time.Now()
		defer func() { cfg.hook.reportJobStart(ctx, start, began, j, err) }()
	}
	if o.tryOnce() {
		return start.attempt(ctx, opts)
	}
	return start.await(ctx, opts)
}

// jobStart is the state of a BeginJob call across its attempts.
type jobStart struct {
	*jobReader
	key       string // empty until the schedule is resolved
	chosenKey string // the caller's key, if any
	options   lockOptions
	waiter    *waiter  // nil if the call does not wait
	expired   *Session // a session that expired between the grant and its confirmation
	recording bool     // a response has shown that the cluster supports lock.fail
}

func (b *jobStart) validate() error {
	if b.period != nil && (b.cron != nil || b.key != "") {
		return localError(coorddv1.CodeBadRequest, "the Period option cannot be combined with Cron or a job key")
	}
	if b.key == "" && (b.cron != nil || b.period != nil) {
		return nil
	}
	if err := subjects.CheckName(b.key); err != nil {
		return localError(coorddv1.CodeBadRequest, "job key %v", err)
	}
	return nil
}

// attempt resolves the key, acquires the lock and confirms that the run is still incomplete.
func (b *jobStart) attempt(ctx context.Context, opts []LockOption) (*Job, error) {
	if b.key == "" {
		key, err := b.resolveKey(ctx)
		if err != nil {
			return nil, err
		}
		b.key = key
	}
	// Check for completion first, to avoid waiting for the lock while a job with another key holds
	// it.
	before, err := b.checkMark(ctx, 0)
	if err != nil {
		return nil, err
	}
	l, err := b.lock(ctx, opts)
	if err == nil && l.isInherited() && before.GetRunning().GetFence() != l.Fence() {
		b.abandon(l, nil) // the session's previous owner acquired the lock for another run
		l, err = b.lock(ctx, opts)
	}
	if codeOf(err) == coorddv1.CodeQuota {
		b.reportRejectedSession(ctx)
	}
	if err != nil {
		return nil, b.explainConflict(ctx, err)
	}
	r, err := b.confirm(ctx, l)
	if err != nil {
		b.abandon(l, err)
		return nil, err
	}
	return &Job{Lock: l, key: b.key, firstKey: r.GetFirstKey(), keep: b.options.keep, recording: r.GetRecording()}, nil
}

// lock acquires the job's lock within the rest of the wait.
func (b *jobStart) lock(ctx context.Context, opts []LockOption) (*Lock, error) {
	opts = append(slices.Clip(opts), Meta(b.metadata()))
	if b.waiter != nil && b.waiter.limit > 0 {
		opts = append(opts, Wait(b.waiter.queueLimit()))
	}
	return b.p.Lock(ctx, b.name, opts...)
}

// checkMark reads the run's state, and returns a *DoneError if the run is complete.
func (b *jobStart) checkMark(ctx context.Context, fence uint64) (*coorddv1.LockOnceReply, error) {
	keep := b.options.keep
	for {
		waited := b.waited()
		req := &coorddv1.LockOnceRequest{Key: b.key, Fence: fence, Keep: keep, Elapsed: b.elapsed(waited)}
		r, err := b.read(ctx, req)
		if req.Elapsed != nil && codeOf(err) == coorddv1.CodeBadRequest { // the leader may be too old
			req.Elapsed = nil
			r, err = b.read(ctx, req)
		}
		b.recording = b.recording || r.GetRecording()
		if r.GetMark() != nil {
			return r, &DoneError{markOf(r.GetMark())}
		}
		// The leader does not know how long the request was delayed, and a mark may have expired since.
		delayed := keep != nil && b.waited()-waited >= keep.AsDuration()
		if err != nil || fence == 0 || !delayed {
			return r, err
		}
	}
}

// elapsed returns the wait to report to the leader, or nil.
func (b *jobStart) elapsed(waited time.Duration) *durationpb.Duration {
	keep := verb.MinScheduledKeep
	if b.options.keep != nil {
		keep = b.options.keep.AsDuration()
	}
	// A call with StartedAgo may retry an earlier call, or catch up on an old run. Without a report,
	// the leader skips a run that the job's history shows as completed, and rejects no start.
	mayBeRetry := b.startedAgo > 0 && b.chosenKey == "" && waited < keep
	if mayBeRetry || !verb.ReportsElapsed(waited, b.options.keep != nil, b.chosenKey) {
		return nil
	}
	return durationpb.New(waited + max(b.startedAgo, 0))
}

// metadata returns the hold's metadata. The schedule is omitted if it would exceed the size limit.
func (b *jobStart) metadata() map[string]string {
	required := map[string]string{}
	maps.Copy(required, b.options.metadata)
	required[coorddv1.OnceMetadata] = b.key
	if b.byTime != nil && *b.byTime { // the cluster must not record a skipped run as a failure
		required[coorddv1.OnceByTimeMetadata] = "true"
	}
	if b.cron == nil {
		return required
	}
	full := maps.Clone(required)
	full[coorddv1.OnceCronMetadata] = b.cron.expr
	if b.cron.timezone != "" {
		full[coorddv1.OnceZoneMetadata] = b.cron.timezone
	}
	size := 0
	for k, v := range full {
		size += len(k) + len(v)
	}
	if size > verb.MaxMetadataBytes {
		return required
	}
	return full
}

// explainConflict refines the error of a failed acquire if the run is complete or running elsewhere.
func (b *jobStart) explainConflict(ctx context.Context, err error) error {
	locked, _ := errors.AsType[*LockedError](err)
	if locked == nil && !errors.Is(err, ErrWaitTimeout) {
		return err
	}
	switch r, done := b.checkMark(ctx, 0); {
	case r.GetMark() != nil:
		return done
	case locked != nil && r.GetRunning() != nil:
		locked.Holder = r.GetRunning().GetOwner()
		locked.Fence = r.GetRunning().GetFence()
		return &verb.JobError{Key: b.key, Err: fmt.Errorf("%w: %w", ErrRunning, err)}
	}
	return err
}

func (p *primitives) requestOnce(
	ctx context.Context, name string, req *coorddv1.LockOnceRequest,
) (*coorddv1.LockOnceReply, error) {
	if err := checkName("lock", name); err != nil {
		return nil, err
	}
	c, cfg := p.provider.clientConfig()
	req.Cluster = c.clusterID()
	rep := new(coorddv1.LockOnceReply)
	send := func(ctx context.Context) error {
		_, err := c.request(ctx, cfg, verb.LockOnce, name, req, rep)
		return err
	}
	if err := withinWait(ctx, send); err != nil {
		return nil, fmt.Errorf("job for lock %q: %w", name, err)
	}
	return rep, nil
}
