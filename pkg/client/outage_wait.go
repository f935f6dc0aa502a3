package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/retry"
	"github.com/coordd/coordd/pkg/client/internal/clock"
)

const (
	// attemptSpacing is the minimum interval between consecutive attempts of a blocking call,
	// measured from start to start.
	attemptSpacing = 100 * time.Millisecond
	// waitGrace is how long the client lets the cluster report a Wait timeout before enforcing it
	// locally. Nothing expires during an outage, so the cluster alone cannot enforce the limit.
	waitGrace = time.Second
)

// waiter is the state of a call that retries through outages until its context is done or its limit
// expires.
type waiter struct {
	c           *Client
	limit       time.Duration // 0 means unlimited
	began       time.Duration // monotonic start time
	interrupted bool          // an outage or session expiry was reported
	needsHint   bool          // see withHint
	policy      outagePolicy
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

// report logs the first interruption of the wait.
func (w *waiter) report(ctx context.Context, cause error) {
	if outer, _ := ctx.Value(outerWaitKey{}).(*outerWait); outer != nil && outer.waiter != w && !outer.finished.Load() {
		w.interrupted = true
		outer.report(ctx, cause)
	} else if !w.interrupted {
		w.interrupted = true
		w.needsHint = true
		w.logInterruption(ctx, cause)
		retry.Notify(ctx, cause)
	}
}

// retryThroughOutages calls f until it succeeds, fails for a reason other than an outage, or the
// wait ends. f must be safe to retry.
func (w *waiter) retryThroughOutages(ctx context.Context, f func(context.Context) error) error {
	for {
		began := w.c.clock.Now().Mono
		err := w.attempt(ctx, f)
		switch {
		case err == nil:
			return nil
		case ctx.Err() != nil:
			return w.explain(ctx, err)
		case !temporary(err), w.policy == failInOutage:
			return err
		}
		if denied := w.c.conn.loginRejected(began); denied != nil {
			return denied
		}
		if w.left() > 0 {
			w.report(ctx, err)
			w.pace(ctx, began)
		}
		if ctx.Err() != nil || w.left() <= 0 {
			return w.explain(ctx, err)
		}
	}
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

// attempt calls f once, with a context that enforces the limit.
func (w *waiter) attempt(ctx context.Context, f func(context.Context) error) error {
	if w.limit == 0 || w.limit > clock.Never/2 { // avoid overflow
		return f(ctx)
	}
	ctx, cancel := clock.WithTimeout(ctx, w.c.clock, w.responseTimeout(), ErrTimeout)
	defer cancel()
	err := f(ctx)
	if context.Cause(ctx) != ErrTimeout || !errors.Is(err, ctx.Err()) {
		return err
	}
	// Omit the context error, because the caller's context is not done.
	cn := w.c.conn
	if cn.unreachable() {
		return chain(cn.explainTimeout(ErrTimeout), cn.explainNoLeader(ErrNoLeader))
	}
	return ErrTimeout
}

// interruptible runs f in a goroutine, and returns as soon as ctx is done. nats.go blocks every
// request while it dials a frozen server.
func interruptible(ctx context.Context, f func(context.Context) error) error {
	result := make(chan error, 1)
	go func() { result <- f(ctx) }()
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		return contextError(ctx)
	}
}

// pace sleeps between attempts, so that immediate failures do not cause a busy loop.
func (w *waiter) pace(ctx context.Context, attemptBegan time.Duration) {
	if d := attemptSpacing - (w.c.clock.Now().Mono - attemptBegan); d > 0 {
		clock.Sleep(w.c.clock, d, ctx.Done())
	}
}

// explain annotates the error of a wait that timed out or was canceled. It adds the context's error
// and, during an outage, ErrNoLeader.
func (w *waiter) explain(ctx context.Context, err error) error {
	if ctx.Err() == nil && !temporary(err) {
		return err
	}
	if ctx.Err() != nil && !errors.Is(err, ctx.Err()) {
		if !temporary(err) {
			return err // the result arrived just before the context was done
		}
		err = chain(err, contextError(ctx))
	}
	if w.c.conn.unreachable() && !errors.Is(err, ErrNoLeader) {
		err = chain(err, ErrNoLeader)
	}
	return w.withHint(ctx, w.c.conn.explainDisconnect(err))
}

// unreachable reports whether the connection is down or the latest attempt reached no leader.
func (cn *conn) unreachable() bool { return cn.leaderless.Load() || !cn.connected.Load() }

// loginRejected returns an error if the connection is down and a server has rejected the
// credentials since the given time. The connection itself retries forever.
func (cn *conn) loginRejected(since time.Duration) error {
	if cn.connected.Load() {
		return nil
	}
	if at := time.Duration(cn.rejectedAt.Load()); at == 0 || at < since {
		return nil
	}
	return errLoginRejected
}

// errLoginRejected differs from other DENIED errors in that a later reconnect may succeed, for
// example after a password rotation.
var errLoginRejected error = localError(coorddv1.CodeDenied, "NATS rejected the credentials")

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
