package gocronlock

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/go-co-op/gocron/v2"

	"github.com/coordd/coordd/pkg/client"
)

const (
	// outageBackoff is the delay between attempts during an outage.
	outageBackoff = 250 * time.Millisecond
	// timerSlack allows for a timer that fires early by the wall clock. coordd tolerates this much
	// for every schedule.
	timerSlack = 100 * time.Millisecond
)

// locker is the gocron.Locker and gocron.Lock of one job in one scheduler.
type locker struct {
	client    *client.Client
	scheduler gocron.Scheduler
	job       Job
	timetable timetable
	added     atomic.Pointer[gocron.Job] // nil until NewJob returns

	// active is full from Lock to Unlock. gocron passes nothing from Lock to the task, so only one
	// run may be in that state, even after its lock is lost.
	active  chan struct{}
	run     atomic.Pointer[client.Job]
	standby atomic.Pointer[standby]
}

// pendingRun identifies the run that a scheduler is waiting to execute.
type pendingRun struct {
	started   time.Time
	nextDue   time.Time // when a later run supersedes this one
	periodKey string    // for an interval job, once resolved
}

func (l *locker) currentRun() pendingRun {
	now := time.Now()
	return pendingRun{started: now, nextDue: l.timetable.next(now.Add(timerSlack))}
}

func (p *pendingRun) superseded() bool { return !time.Now().Before(p.nextDue) }

// supersededError ends an attempt whose lock was granted too late.
type supersededError struct{}

func (supersededError) Error() string           { return "superseded by a later run" }
func (e supersededError) FailureReason() string { return e.Error() }

// Lock acquires the lock for the run that is due, unless that run is complete.
func (l *locker) Lock(ctx context.Context, _ string) (gocron.Lock, error) {
	acquire := l.acquire
	if occupiesLimitedSlot() {
		acquire = l.acquireOrStandBy
	}
	run, err := acquire(ctx)
	if err != nil {
		// gocron discards the error unless the job has a listener.
		if ctx.Err() == nil && !isRoutine(err) {
			slog.WarnContext(ctx, "coordd: failed to start the job", "lock", l.job.Name, "error", err)
		}
		return nil, err
	}
	l.run.Store(run)
	return l, nil
}

// acquire waits for the lock in gocron's goroutine.
func (l *locker) acquire(ctx context.Context) (*client.Job, error) {
	pending := l.currentRun()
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
			*pending = l.currentRun()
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
		_ = run.Fail(ctx, supersededError{})
	}
}

func (l *locker) begin(ctx context.Context, pending *pendingRun, opts []client.LockOption) (*client.Job, error) {
	opts = slices.Concat(l.job.LockOptions, opts)
	if l.job.Every == 0 {
		opts = append(opts, client.Cron(l.timetable.expr, l.job.Timezone), client.StartedAgo(time.Since(pending.started)))
		return l.client.BeginJob(ctx, l.job.Name, "", opts...)
	}
	// A period starts before its scheduled time, so a second lookup could select the upcoming run.
	if pending.periodKey == "" {
		key, err := l.client.PeriodKey(ctx, l.job.Name, l.job.Every)
		if err != nil {
			return nil, err
		}
		pending.periodKey = key
	}
	return l.client.BeginJob(ctx, l.job.Name, pending.periodKey, opts...)
}

// task runs the job's task and records the outcome. gocron calls Unlock afterwards, also after a
// panic.
func (l *locker) task(ctx context.Context) error {
	run := l.run.Load()
	if run == nil {
		return fmt.Errorf("job %q did not run: gocron ignores job locks in a scheduler with an elector; "+
			"remove the elector, or use Elector.Task", l.job.Name)
	}
	return run.Run(ctx, func(ctx context.Context, run *client.Job) error {
		if ctx.Err() != nil {
			return fmt.Errorf("job %q did not run: %w", l.job.Name, context.Cause(ctx))
		}
		return l.job.Task(ctx, run)
	})
}

// Unlock releases the lock, unless the task has run and thereby released it.
func (l *locker) Unlock(ctx context.Context) error {
	defer func() { <-l.active }()
	return l.run.Swap(nil).Unlock(ctx)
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
	return done || isLocked(err) || errors.Is(err, ErrStandby)
}
