package gocronlock

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-co-op/gocron/v2"

	"github.com/coordd/coordd/pkg/client"
)

// outageBackoff is the delay between attempts during an outage.
const outageBackoff = 250 * time.Millisecond

// locker is the gocron.Locker and gocron.Lock of one job in one scheduler.
type locker struct {
	client    *client.Client
	scheduler gocron.Scheduler
	job       Job
	timetable timetable
	starts    *startLog
	added     atomic.Pointer[gocron.Job] // nil until NewJob returns
	warnOnce  sync.Once

	// active is full from Lock to Unlock. gocron passes nothing from Lock to the task, so only one
	// run may be in that state, even after its lock is lost.
	active  chan struct{}
	run     atomic.Pointer[client.Job]
	standby atomic.Pointer[standby]
}

// skipReason is the recorded reason of an attempt whose task does not start.
type skipReason string

func (r skipReason) Error() string         { return string(r) }
func (r skipReason) FailureReason() string { return string(r) }

// Lock acquires the lock for the run that is due, unless that run is complete.
func (l *locker) Lock(ctx context.Context, _ string) (gocron.Lock, error) {
	acquire := l.acquire
	if occupiesLimitedSlot() {
		acquire = l.acquireOrStandBy
	}
	l.starts.forgetIfRestarted(ctx)
	queue := l.queue(ctx)
	l.recordTimers(ctx, queue)
	run, err := acquire(ctx, l.starts.begin(queue))
	l.recordTimers(ctx, queue)
	if err != nil {
		// gocron discards the error unless the job has a listener.
		if ctx.Err() == nil && !isRoutine(err) {
			slog.WarnContext(ctx, "coordd: failed to start the job", "lock", l.job.Name, "error", err)
		}
		return nil, err
	}
	l.starts.forgetDiscarded(time.Now(), l.queue(ctx))
	l.starts.setFailed(run.ScheduledTime()) // until the task succeeds
	l.run.Store(run)
	return l, nil
}

// queue returns the state of gocron's queue for this job. Only gocron's goroutines may call it.
func (l *locker) queue(ctx context.Context) startQueue {
	job := l.added.Load()
	if job == nil || ctx.Err() != nil { // a restart replaces the queues
		return startQueue{}
	}
	queue, err := readQueue(l.scheduler, (*job).ID())
	if err != nil {
		l.warnOnce.Do(func() {
			slog.Warn("coordd: a start from gocron's queue may repeat a failed run; pass the result of "+
				"gocron.NewScheduler to NewJob, and build with gocron v2.23.2", "lock", l.job.Name, "error", err)
		})
	}
	return queue
}

// acquire waits for the lock in gocron's goroutine.
func (l *locker) acquire(ctx context.Context, pending pendingRun) (*client.Job, error) {
	select {
	case l.active <- struct{}{}:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	run, err := retryThroughOutages(ctx, func() (*client.Job, error) { return l.beginLatest(ctx, &pending) })
	if err != nil {
		<-l.active
	}
	return run, err
}

// beginLatest begins the pending run, or a later run that becomes due during the wait.
func (l *locker) beginLatest(ctx context.Context, pending *pendingRun, opts ...client.LockOption) (*client.Job, error) {
	for {
		if pending.superseded() {
			manual := pending.manual
			*pending = l.starts.current()
			pending.manual = manual
		}
		// Leave the queue in time, because releasing a granted run records a failure.
		wait, cancel := context.WithDeadline(ctx, pending.nextDue)
		run, err := l.begin(wait, pending, opts)
		expired := errors.Is(err, context.DeadlineExceeded) && wait.Err() != nil && ctx.Err() == nil
		cancel()
		switch {
		case expired:
			continue
		case err != nil:
			return nil, err
		case !pending.superseded() || time.Now().Before(l.timetable.next(run.ScheduledTime())):
			return run, nil
		}
		// On failure, the release continues in the background.
		_ = run.Fail(ctx, skipReason("superseded by a later run"))
	}
}

func (l *locker) begin(ctx context.Context, pending *pendingRun, opts []client.LockOption) (*client.Job, error) {
	if err := l.resolveRun(ctx, pending); err != nil {
		return nil, err
	}
	opts = slices.Concat(l.job.LockOptions, opts)
	if l.job.Every == 0 {
		opts = append(opts, client.Cron(l.timetable.expr, l.job.Timezone), client.StartedAgo(time.Since(pending.started)))
	}
	return l.client.BeginJob(ctx, l.job.Name, pending.periodKey, opts...)
}

// resolveRun sets the key of an interval job's pending run, and returns errAttempted if this scheduler
// has failed the run. The check precedes the acquire, because every hold is recorded as an attempt.
func (l *locker) resolveRun(ctx context.Context, pending *pendingRun) (err error) {
	// A period starts before its scheduled time, so a second lookup could select the upcoming run.
	if l.job.Every != 0 && pending.periodKey == "" {
		pending.periodKey, err = l.client.PeriodKey(ctx, l.job.Name, l.job.Every)
		if err != nil {
			return err
		}
	}
	failed := l.starts.recentFailure()
	if failed.IsZero() || pending.manual {
		return nil
	}
	key := pending.periodKey
	if key == "" {
		key, err = l.client.CronKey(ctx, l.job.Name, l.timetable.expr, l.job.Timezone, time.Since(pending.started))
	}
	if err == nil && strings.HasPrefix(key, failed.Format(time.RFC3339)) {
		return fmt.Errorf("job %q, run %s: %w", l.job.Name, key, errAttempted)
	}
	return err
}

// task runs the job's task and records the outcome. gocron calls Unlock afterwards, also after a
// panic.
func (l *locker) task(ctx context.Context) error {
	run := l.run.Load()
	if run == nil {
		return fmt.Errorf("job %q did not run: gocron ignores job locks in a scheduler with an elector; "+
			"remove the elector, or use Elector.Task", l.job.Name)
	}
	defer func() { // the timer of an upcoming run can fire during its attempt
		l.recordTimers(ctx, l.queue(ctx))
		l.starts.forgetDiscarded(run.ScheduledTime(), l.queue(ctx))
	}()
	err := run.Run(ctx, func(ctx context.Context, run *client.Job) error {
		if ctx.Err() != nil {
			return fmt.Errorf("job %q did not run: %w", l.job.Name, context.Cause(ctx))
		}
		return l.job.Task(ctx, run)
	})
	if err == nil {
		l.starts.setFailed(time.Time{})
	}
	return err
}

// Unlock releases the lock, unless the task has run and thereby released it.
func (l *locker) Unlock(ctx context.Context) error {
	defer func() { <-l.active }()
	return l.run.Swap(nil).Fail(ctx, skipReason("gocron did not start the task"))
}

// retryThroughOutages keeps an outage from dropping a run, even if the job has a Wait option.
func retryThroughOutages[T any](ctx context.Context, f func() (T, error)) (T, error) {
	for {
		result, err := f()
		if !isOutage(err) {
			return result, err
		}
		sleep(ctx, outageBackoff)
		if ctx.Err() != nil {
			return result, errors.Join(ctx.Err(), err)
		}
	}
}

func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}

func isOutage(err error) bool {
	return errors.Is(err, client.ErrNoLeader) || errors.Is(err, client.ErrTimeout) || errors.Is(err, client.ErrBusy)
}

func isLocked(err error) bool {
	_, locked := errors.AsType[*client.LockedError](err)
	return locked || errors.Is(err, client.ErrWaitTimeout)
}

// isRoutine reports whether err is a normal result of sharing a job among schedulers.
func isRoutine(err error) bool {
	_, done := errors.AsType[*client.DoneError](err)
	return done || isLocked(err) || errors.Is(err, ErrStandby) || errors.Is(err, errAttempted)
}
