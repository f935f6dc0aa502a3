package client

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/callopt"
	"github.com/coordd/coordd/internal/protocol/retry"
	"github.com/coordd/coordd/pkg/client/internal/clock"
)

const (
	// attemptSpacing is the minimum interval between consecutive attempts of a blocking call,
	// measured from start to start.
	attemptSpacing = 100 * time.Millisecond
	// waitGrace is how long the client lets the cluster report a Wait timeout before enforcing it
	// locally. Nothing expires during an outage, so the cluster alone cannot enforce the limit.
	waitGrace = time.Second
	// waitOverrun leaves a margin to the two seconds by which a wait may exceed its limit.
	waitOverrun = 1700 * time.Millisecond
	// rejectedSpacing replaces attemptSpacing after a rejection that only an operator or another
	// client can remove.
	rejectedSpacing = 500 * time.Millisecond
)

// waiter is the state of a call that retries through outages until its context is done or its limit
// expires.
type waiter struct {
	c           *Client
	limit       time.Duration // 0 means unlimited
	began       time.Duration // monotonic start time
	interrupted bool          // an outage or session expiry was reported
	needsHint   bool          // see withHint
	tryLock     bool          // the call returns false instead of retrying
	policy      outagePolicy
	causes      *retry.Causes // nil until the first report, unless a loop shares its own
}

func (c *Client) newWaiter(limit time.Duration) waiter {
	return waiter{c: c, limit: limit, began: c.clock.Now().Mono}
}

// left returns the time until the limit expires, which may be negative.
func (w *waiter) left() time.Duration {
	if w.limit == 0 {
		return clock.Never
	}
	return w.limit - (w.c.clock.Now().Mono - w.began)
}

// grace returns waitGrace plus two round trips, to allow for network latency.
func (w *waiter) grace() time.Duration {
	return waitGrace + 2*w.c.conn.failover.latency()
}

// cleanupTimeout returns how long the call waits for the withdrawal of its request, which continues in
// the background.
func (w *waiter) cleanupTimeout() time.Duration {
	if w.left() > 0 {
		return cancelTimeout
	}
	return min(cancelTimeout, max(w.left()+waitOverrun, 2*w.c.conn.failover.latency()))
}

// report logs an interruption of the wait, once per cause.
func (w *waiter) report(ctx context.Context, cause error) {
	w.interrupted = true
	if outer, _ := ctx.Value(outerWaitKey{}).(*outerWait); outer != nil && outer.waiter != w && !outer.finished.Load() {
		outer.report(ctx, cause)
		return
	}
	if w.causes == nil {
		w.causes = new(retry.Causes)
	}
	if w.causes.IsNew(cause) {
		w.needsHint = true
		w.logInterruption(ctx, cause)
		if notify := callopt.Of(ctx).OnOutage; notify != nil {
			notify(cause)
		}
	}
}

// recovered lets a loop report the next interruption.
func (w *waiter) recovered() {
	if w.causes != nil {
		w.causes.Reset()
	}
}

// retryThroughOutages calls f until it succeeds, fails with an error that ends waits, or the wait
// ends. f must be safe to retry.
func (w *waiter) retryThroughOutages(ctx context.Context, f func(context.Context) error) error {
	for {
		began := w.c.clock.Now().Mono
		err := w.attempt(ctx, f)
		switch {
		case err == nil:
			return nil
		case ctx.Err() != nil:
			return w.explain(ctx, err)
		case w.policy == failInOutage:
			return err
		case !retry.Continues(err):
			return finalError(err)
		}
		if w.left() > 0 {
			w.report(ctx, err)
			w.pace(ctx, began, err)
		}
		if ctx.Err() != nil || w.left() <= 0 {
			return w.explain(ctx, err)
		}
	}
}

// finalError returns the error of a wait that err has ended. After a rejected login it must not
// match ErrNoLeader, which programs retry.
func finalError(err error) error {
	if errors.Is(err, retry.ErrLoginPeriod) && !isUnknown(err) {
		return errLoginRejected
	}
	return err
}

// responseTimeout returns how long a call with a limit waits for its next response. The minimum
// lets a healthy cluster grant a free lock, however short the limit is.
func (w *waiter) responseTimeout() time.Duration { return max(w.left(), w.grace()) }

// queueLimit returns the limit for a request that joins the queue now.
func (w *waiter) queueLimit() time.Duration {
	if !w.interrupted && w.limit-w.left() < attemptSpacing {
		return w.limit
	}
	return max(w.left(), time.Millisecond) // a limit of 0 would disable waiting
}

// attempt calls f once, with a context that enforces the limit and the end of the login period.
func (w *waiter) attempt(ctx context.Context, f func(context.Context) error) error {
	cn := w.c.conn
	if !cn.connected.Load() {
		var release func()
		ctx, release = cn.login.bind(ctx)
		defer release()
	}
	if w.limit != 0 && w.limit <= clock.Never/2 { // avoid overflow
		var cancel context.CancelFunc
		ctx, cancel = clock.WithTimeout(ctx, w.c.clock, w.responseTimeout(), ErrTimeout)
		defer cancel()
	}
	err := f(ctx)
	if err == nil || !errors.Is(err, ctx.Err()) {
		return err
	}
	// Omit the context error, because the caller's context is not done.
	switch cause := context.Cause(ctx); {
	case cause == errLoginRejected:
		return cause
	case cause != ErrTimeout:
		return err
	case cn.unreachable():
		noLeader := cn.explainNoLeader(ErrNoLeader, firstAttemptTimeout)
		return cn.explainDisconnect(chain(cn.explainTimeout(ErrTimeout), noLeader))
	}
	if e, ok := errors.AsType[*Error](err); ok && e.Code == coorddv1.CodeBusy {
		return chain(ErrTimeout, e) // the rejection of a shared request can precede this wait
	}
	return cn.explainStall(ErrTimeout, w.began)
}

// pace sleeps after an attempt that ended with err, so that immediate failures do not cause a busy
// loop.
func (w *waiter) pace(ctx context.Context, attemptBegan time.Duration, err error) {
	took := w.c.clock.Now().Mono - attemptBegan
	pause := attemptSpacing - took
	switch retry.ClassOf(err) {
	case retry.Throttled:
		pause = throttlePause(math.MaxInt, err) // the attempt has used the short pauses
	case retry.Quota, retry.Login:
		pause = jitter(rejectedSpacing) - took
	}
	if pause = min(pause, w.left()); pause > 0 {
		clock.Sleep(w.c.clock, pause, ctx.Done())
	}
}

// explain annotates the error of a wait that timed out or was canceled. It adds the context's error
// and, during an outage, ErrNoLeader.
func (w *waiter) explain(ctx context.Context, err error) error {
	if ctx.Err() == nil && !retry.Continues(err) {
		return err
	}
	if ctx.Err() != nil && !errors.Is(err, ctx.Err()) {
		if !retry.Continues(err) {
			return err // the result arrived just before the context was done
		}
		err = chain(err, contextError(ctx))
	}
	if w.c.conn.unreachable() && !errors.Is(err, ErrNoLeader) {
		err = chain(err, ErrNoLeader)
	}
	return w.withHint(ctx, w.c.conn.explainDisconnect(err))
}

// rejectionOf converts an error response, and adds a remedy to WRONG_CLUSTER. A client stays bound
// to its first cluster, because its fences and cached IDs are valid only there.
func rejectionOf(e *coorddv1.Error, name string) error {
	err := errorOf(e, name)
	if r, ok := err.(*Error); ok && r.Code == coorddv1.CodeWrongCluster {
		r.Message = fmt.Sprintf("%s; if the cluster was restored or replaced, "+
			"restart the program or reconnect with a new client", r.Message)
	}
	return err
}
