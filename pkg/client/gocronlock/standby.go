package gocronlock

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coordd/coordd/pkg/client"
)

// ErrStandby means that a run must wait for its lock or for the end of an outage, and is not a
// failure. A scheduler with gocron.WithLimitConcurrentJobs passes this error to
// gocron.AfterLockError, and uses the slot for other jobs. When the lock is free, the adapter starts
// the job again.
var ErrStandby = errors.New("the scheduler is standing by")

const (
	// resumeWait is how long a resumed run queues, so that the other standbys can pass the lock on.
	resumeWait = 500 * time.Millisecond
	// resumeBackoff is the delay between attempts to get a slot.
	resumeBackoff = 500 * time.Millisecond
)

// standby is a wait for the lock outside gocron's slots.
type standby struct {
	pending  pendingRun
	cancel   context.CancelFunc
	finished atomic.Bool
	err      error // the result of the wait, once finished
}

// acquireOrStandBy acquires the lock if the lock is free. Otherwise the wait continues in the
// background.
func (l *locker) acquireOrStandBy(ctx context.Context, pending pendingRun) (*client.Job, error) {
	wait := time.Duration(0)
	previous := l.replaceStandby(nil)
	manual := pending.manual || previous != nil && previous.pending.manual
	if previous != nil && previous.finished.Load() {
		if previous.err != nil && !previous.pending.superseded() {
			return nil, previous.err
		}
		pending = previous.pending
		wait = resumeWait
	}
	pending.manual = manual
	select {
	case l.active <- struct{}{}:
	default:
		l.standBy(ctx, pending)
		return nil, fmt.Errorf("%w: the previous run of job %q is still active", ErrStandby, l.job.Name)
	}
	run, err := l.beginLatest(ctx, &pending, client.Wait(wait))
	if err == nil {
		return run, nil
	}
	<-l.active
	mustWait := isLocked(err) || isOutage(err)
	if !mustWait || ctx.Err() != nil {
		return nil, err
	}
	l.standBy(ctx, pending)
	return nil, fmt.Errorf("%w: %w", ErrStandby, err)
}

// replaceStandby cancels and returns the current standby, which may be nil.
func (l *locker) replaceStandby(next *standby) *standby {
	previous := l.standby.Swap(next)
	if previous != nil {
		previous.cancel()
	}
	return previous
}

// standBy starts a standby, which ends when gocron starts, stops or removes the job.
func (l *locker) standBy(ctx context.Context, pending pendingRun) {
	ctx, cancel := context.WithCancel(ctx)
	s := &standby{pending: pending, cancel: cancel}
	l.replaceStandby(s)
	go func() {
		defer cancel()
		defer l.standby.CompareAndSwap(s, nil)
		s.err = l.awaitFreeLock(ctx)
		if ctx.Err() != nil || l.hasAttempted(ctx, pending) {
			return
		}
		s.finished.Store(true)
		l.resume(ctx)
	}()
}

// hasAttempted reports whether Lock would reject a resumed start. If gocron discarded such a start,
// Lock would reject a RunNow in its place.
func (l *locker) hasAttempted(ctx context.Context, pending pendingRun) bool {
	if pending.manual || l.starts.recentFailure().IsZero() {
		return false
	}
	if pending.superseded() {
		pending = l.starts.current()
	}
	return errors.Is(l.resolveRun(ctx, &pending), errAttempted)
}

// awaitFreeLock acquires and releases the lock without a job key, which records no attempt. Keeping
// the lock until a slot is free would block idle schedulers.
func (l *locker) awaitFreeLock(ctx context.Context) error {
	select {
	case l.active <- struct{}{}:
		<-l.active
	case <-ctx.Done():
		return ctx.Err()
	}
	lock, err := retryThroughOutages(ctx, func() (*client.Lock, error) {
		return l.client.Lock(ctx, l.job.Name, l.job.LockOptions...)
	})
	if err != nil {
		return err
	}
	// On failure, the release continues in the background.
	_ = lock.Unlock(context.WithoutCancel(ctx))
	return nil
}

// resume starts the job until Lock cancels ctx. LimitModeReschedule drops a start while all slots
// are busy. LimitModeWait queues the start, and a second one would cause another attempt.
func (l *locker) resume(ctx context.Context) {
	expect := sync.OnceFunc(l.starts.expectResume)
	for submitted := false; ctx.Err() == nil; sleep(ctx, resumeBackoff) {
		job := l.added.Load()
		queued := submitted && l.scheduler.JobsWaitingInQueue() > 0
		if job != nil && !queued {
			expect()
			submitted = (*job).RunNow() == nil
		}
	}
}
