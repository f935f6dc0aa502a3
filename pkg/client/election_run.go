package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/retry"
	"github.com/coordd/coordd/pkg/client/internal/clock"
)

// Run campaigns with value, and calls f each time the caller is elected. The context passed to f is
// canceled when ctx is done, and before another candidate can become leader. l.Fence() is the
// fencing token of the term.
//
//   - If f returns while the caller is leader, Run resigns and returns the result of f, which may be
//     nil. If f panics, Run resigns and the panic continues.
//   - If the leadership ends first, by a loss or by [Leadership.HandOver] or [Leadership.Resign], Run
//     waits for f, logs its result, and campaigns again. Even without [WithLogger], Run logs an
//     error of f, unless that error only reports the end of the leadership.
//   - If ctx is done, Run waits for f, resigns, and returns the error of ctx. An error from f takes
//     precedence unless it matches context.Canceled. If the leadership was lost before f returned,
//     the error also matches the cause.
//
// Calls of f never overlap. If f ignores its context, Run blocks, and logs a warning after one
// session TTL. Run does not resign until f returns, but f cannot delay a successor after a loss.
//
// Run waits through outages, and replaces the client's default session if it expires. Once the
// caller has been queued or elected, Run also waits for room in a full namespace. Run returns the
// other errors of [Election.Campaign], such as [ErrClosed], [ErrDenied], [ErrWaitTimeout], and
// [ErrSessionExpired] for a session that the caller opened.
func (e *Election) Run(
	ctx context.Context, value []byte, f func(ctx context.Context, l *Leadership) error, opts ...LockOption,
) error {
	if f == nil {
		return localError(coorddv1.CodeBadRequest, "election %q: the function must not be nil", e.name)
	}
	c, cfg := e.provider.clientConfig()
	failures := newFailureLog(&cfg, slog.LevelWarn)
	_, fixedSession := e.provider.(*Session)
	var campaigns loop
	opts = append([]LockOption{ignoreWaitTimeout, campaigns.option}, opts...)
	o, err := lockOptionsOf(coorddv1.Mode_EXCLUSIVE, false, opts)
	if err != nil {
		return err
	}
	w := campaigns.newWaiter(c)
	w.limit = o.waitLimit() // also ends the wait for room
	for {
		began := c.clock.Now().Mono
		l, err := e.Campaign(ctx, value, opts...)
		switch class := retry.ClassOf(err); {
		case err == nil:
			campaigns.recordSuccess()
			if campaignAgain, err := l.serve(ctx, f, failures); !campaignAgain {
				return err
			}
			w.began = c.clock.Now().Mono
		case class == retry.Quota && campaigns.admitted.Load() && !o.tryOnce() && w.left() > 0:
			w.report(ctx, err)
		case errors.Is(err, ErrSessionExpired) && !fixedSession:
			w.report(ctx, err)
			w.began = c.clock.Now().Mono
		default:
			return err
		}
		w.pace(ctx, began, err)
		if ctx.Err() != nil {
			return fmt.Errorf("election %q: %w", e.name, contextError(ctx))
		}
	}
}

// serve runs f for one term and resigns. Unless campaignAgain is set, err is the result of Run.
func (l *Leadership) serve(
	ctx context.Context, f func(context.Context, *Leadership) error, failures *failureLog,
) (campaignAgain bool, err error) {
	var ended, lost error
	failed := false // f has an error of its own
	func() {
		inner, cancel := l.bind(ctx)
		defer func() {
			cancel(nil)
			ended = l.Valid()
			// After a loss, Resign acknowledges it, so that a successor is elected sooner.
			resignErr := l.Resign(context.WithoutCancel(ctx))
			lost = l.loss(resignErr)
			if resignErr != nil && ended == nil && lost == nil {
				l.s.cfg.log.Warn("failed to resign", "election", l.Name(), "fence", l.Fence(), "error", resignErr)
			}
		}()
		defer l.warnIfStuck(inner)()
		if inner.Err() == nil {
			err = f(inner, l)
		}
		onlyCanceled := err != nil && inner.Err() != nil && isOnlyCancellation(inner, err)
		failed = err != nil && !onlyCanceled
		err = stopResult(ctx, l.Name(), err)
	}()
	switch cause := cmp.Or(lost, ended); {
	case cause == nil:
		return false, err
	case ctx.Err() == nil:
		args := []any{"election", l.Name(), "fence", l.Fence(), "cause", cause, "result", err}
		if failed {
			failures.log(ctx, "leadership ended", args...)
		} else {
			l.s.cfg.log.Warn("leadership ended", args...)
		}
		return true, nil
	case lost != nil:
		return false, errors.Join(stopResult(ctx, l.Name(), err), fmt.Errorf("election %q: %w", l.Name(), lost))
	default:
		return false, stopResult(ctx, l.Name(), err)
	}
}

// stopResult returns the error of ctx if ctx is done and the function did not fail for another
// reason. Otherwise stopResult returns err, the function's result.
func stopResult(ctx context.Context, name string, err error) error {
	if ctx.Err() != nil && (err == nil || errors.Is(err, context.Canceled)) {
		return fmt.Errorf("election %q: %w", name, contextError(ctx))
	}
	return err
}

// warnIfStuck logs a warning unless returned is called within one session TTL of the end of ctx.
func (l *Leadership) warnIfStuck(ctx context.Context) (returned func()) {
	running, cancel := context.WithCancel(context.Background())
	context.AfterFunc(ctx, func() {
		if running.Err() == nil {
			clock.Sleep(l.s.c.clock, l.s.ttl, running.Done())
		}
		if running.Err() == nil {
			l.s.cfg.warnAlways(ctx, "leader function has not returned after its context was canceled",
				"election", l.Name(), "fence", l.Fence(), "cause", context.Cause(ctx), "waited", l.s.ttl)
		}
	})
	return cancel
}
