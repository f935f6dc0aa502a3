package client

import (
	"cmp"
	"context"
	"errors"
	"runtime/debug"
	"strings"
	"sync"
	"time"

	"github.com/coordd/coordd/internal/base/loglimit"
	"github.com/coordd/coordd/internal/protocol/retry"
	"github.com/coordd/coordd/internal/protocol/verb"
)

// A call waits for the hook for hookTimeout, or hookGrace once its context is done. A blocked hook
// must not keep a lock unused.
const hookTimeout, hookGrace = time.Second, 100 * time.Millisecond

// HookEvent describes a finished step to the function of [WithHook]:
//
//	Kind       Start and Duration   Outcome
//	"acquire"  the wait             "acquired", "locked", "timeout", "canceled" or "error"
//	"release"  the hold             "released"
//	"loss"     the hold             "lost"
//	"job"      the whole call       "done", "skipped", "failed", "lost", or as for a failed acquire
//
// Exactly one release or loss follows each acquired lock.
type HookEvent struct {
	Kind     string
	Name     string // of the lock
	Mode     string // "exclusive", "shared", "semaphore", "election" or "shard"
	Fence    uint64 // 0 without a grant
	Key      string // of a job; empty if a failed call has not resolved it
	Start    time.Time
	Duration time.Duration
	Outcome  string
	Err      error // why the step failed, or nil
}

// WithHook reports each acquire, release, loss and job result to f, for traces and metrics. The
// module pkg/client/otelhook has a function for OpenTelemetry. ctx has the values of the context that
// requested the lock, and is never canceled.
//
// Each call of f has its own goroutine, so f delays no renewal, release or cancellation. The call that
// causes an event waits for f, for at most a second per event, or 100 ms after its context is done.
// The client logs a panic of f, and continues.
func WithHook(f func(ctx context.Context, e HookEvent)) Option {
	return func(c *config) {
		c.hook = nil
		if f != nil {
			c.hook = &hook{f: f, cfg: c, panics: loglimit.Limiter{Window: failureLogWindow}}
		}
	}
}

type hook struct {
	f   func(context.Context, HookEvent)
	cfg *config // for its logger

	mu     sync.Mutex
	panics loglimit.Limiter
}

// call runs the program's function, and then closes done, also after a panic or runtime.Goexit.
func (h *hook) call(ctx context.Context, e HookEvent, done chan<- struct{}) {
	defer close(done)
	defer func() {
		cause := recover()
		if cause == nil {
			return
		}
		h.mu.Lock()
		defer h.mu.Unlock()
		if h.panics.Allow(time.Now(), e.Kind) {
			h.cfg.warnAlways(ctx, "the hook panicked",
				h.panics.AppendSuppressed("kind", e.Kind, "panic", cause, "stack", string(debug.Stack()))...)
		}
	}()
	h.f(context.WithoutCancel(ctx), e)
}

// report starts the report of a step that ends now.
func (h *hook) report(ctx context.Context, e HookEvent) <-chan struct{} {
	e.Duration = time.Since(e.Start)
	done := make(chan struct{})
	go h.call(ctx, e, done)
	return done
}

// awaitReports has one timeout for all reports.
func awaitReports(ctx context.Context, reports ...<-chan struct{}) {
	timer := time.NewTimer(hookTimeout)
	defer timer.Stop()
	defer context.AfterFunc(ctx, func() { timer.Reset(hookGrace) })()
	for _, done := range reports {
		select {
		case <-done:
		case <-timer.C:
			return
		}
	}
}

// failedOutcome classifies the error of a call that got no lock.
func failedOutcome(err error) string {
	_, locked := errors.AsType[*LockedError](err)
	switch {
	case locked:
		return "locked"
	case errors.Is(err, context.Canceled), errors.Is(err, ErrClosed):
		return "canceled"
	case errors.Is(err, retry.Outage), isUnknown(err):
		return "error"
	case errors.Is(err, ErrWaitTimeout), errors.Is(err, context.DeadlineExceeded):
		return "timeout"
	}
	return "error"
}

// reportAcquire reports the result of obtainTicket, once for each name.
func (h *hook) reportAcquire(ctx context.Context, spec *acquireSpec, start time.Time, t *ticket, err error) {
	e := HookEvent{Kind: "acquire", Mode: strings.ToLower(string(cmp.Or(spec.mode, Exclusive))), Start: start, Err: err}
	if spec.verb == verb.ElectionCampaign {
		e.Mode = "election"
	}
	names := spec.Names
	if names == nil {
		names = []string{spec.Name}
	}
	reports := make([]<-chan struct{}, len(names))
	for i, name := range names {
		switch {
		case err != nil:
			e.Name = name
			e.Outcome = failedOutcome(err)
			reports[i] = h.report(ctx, e)
		case t.set != nil:
			reports[i] = h.reportHold(ctx, t.set.locks[i], e.Mode, start)
		default:
			reports[i] = h.reportHold(ctx, t.lock, e.Mode, start)
		}
	}
	awaitReports(ctx, reports...)
}

// reportHold starts the report of a grant, and schedules the report of its release or loss.
func (h *hook) reportHold(ctx context.Context, l *Lock, mode string, start time.Time) <-chan struct{} {
	e := HookEvent{Kind: "acquire", Name: l.Name(), Mode: mode, Fence: l.Fence(), Start: start, Outcome: "acquired"}
	acquired := h.report(ctx, e)
	e.Start = time.Now()
	done := make(chan struct{})
	l.s.holdReports.Store(l, done)
	context.AfterFunc(l.ctx.Context, func() {
		defer l.s.holdReports.Delete(l)
		e.Duration = time.Since(e.Start)
		e.Kind = "release"
		e.Outcome = "released"
		if l.ended.Load() == &errReleasedByClose {
			e.Err = l.s.closer.wait(context.Background())
		} else if l.Valid() == ErrReleased {
			<-l.released // the response may reveal a loss
			e.Err = l.releaseErr
		}
		if lost := l.loss(e.Err); lost != nil && l.ended.Load() != &errReleasedByClose {
			e.Kind = "loss"
			e.Outcome = "lost"
			e.Err = lost
		}
		<-acquired
		h.call(ctx, e, done)
	})
	return acquired
}

// awaitHoldReports waits for the reports of ended locks, except those whose release is in flight.
func (s *Session) awaitHoldReports(ctx context.Context, locks ...*Lock) {
	if s.cfg.hook == nil {
		return
	}
	var reports []<-chan struct{}
	for _, l := range locks {
		select {
		case <-l.released:
		default:
			if l.Valid() == ErrReleased {
				continue
			}
		}
		if done, ok := s.holdReports.LoadAndDelete(l); ok {
			reports = append(reports, done.(chan struct{}))
		}
	}
	awaitReports(ctx, reports...)
}

// unreportedLocks returns the locks whose release or loss the hook has yet to handle.
func (s *Session) unreportedLocks() (locks []*Lock) {
	for l := range s.holdReports.Range {
		locks = append(locks, l.(*Lock))
	}
	return locks
}

// reportJobStart reports a job that did not start, or prepares the report of its result.
func (h *hook) reportJobStart(ctx context.Context, b *jobStart, start time.Time, j *Job, err error) {
	e := HookEvent{Kind: "job", Name: b.name, Mode: "exclusive", Key: b.key, Start: start}
	if err == nil {
		e.Key = j.Key()
		e.Fence = j.Fence()
		j.result = &jobResult{ctx: ctx, event: e}
		return
	}
	e.Outcome = "skipped"
	if _, done := errors.AsType[*DoneError](err); !done {
		e.Outcome = failedOutcome(err)
		e.Err = err
	}
	awaitReports(ctx, h.report(ctx, e))
}

// jobResult is the pending report of a running job.
type jobResult struct {
	once  sync.Once
	ctx   context.Context
	event HookEvent
}

// reportResult reports the first result of the job. err is the result of the job's release.
func (j *Job) reportResult(ctx context.Context, outcome string, cause, err error) {
	if j.result == nil {
		return
	}
	j.result.once.Do(func() {
		e := j.result.event
		e.Outcome = outcome
		e.Err = cmp.Or(cause, err)
		switch lost := j.loss(err); {
		case outcome == "done" && err == nil:
		case lost != nil || errors.Is(err, ErrLockLost):
			e.Outcome = "lost"
			e.Err = cmp.Or(lost, err)
		case outcome == "done" && isUnknown(err):
			e.Outcome = "error"
		default:
			e.Outcome = "failed"
		}
		awaitReports(ctx, j.s.cfg.hook.report(j.result.ctx, e))
	})
}
