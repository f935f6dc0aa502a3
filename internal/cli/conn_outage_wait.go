package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/callopt"
	"github.com/coordd/coordd/internal/protocol/compat"
	"github.com/coordd/coordd/internal/protocol/natsconn"
	retries "github.com/coordd/coordd/internal/protocol/retry"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/pkg/client"
)

// attemptSpacing is the minimum interval between the starts of two attempts.
const attemptSpacing = 500 * time.Millisecond

// outageWait retries a command through outages until the user's wait time elapses.
type outageWait struct {
	errOut    io.Writer
	forever   bool
	limit     time.Duration // 0 means a single attempt, unless forever is set
	began     time.Time
	reported  bool
	causes    retries.Causes
	streaming bool // a stream is connected, and compat.WaitTimeout would not end it
}

func newOutageWait(errOut io.Writer, forever bool, limit time.Duration) *outageWait {
	return &outageWait{errOut: errOut, forever: forever, limit: limit, began: time.Now()}
}

func (w *outageWait) expired() bool { return !w.forever && time.Since(w.began) >= w.limit }

// remaining returns the remaining wait time for the next request. It returns 0 only if the command
// makes a single attempt.
func (w *outageWait) remaining() time.Duration {
	return max(w.limit-time.Since(w.began), min(w.limit, time.Millisecond))
}

// attemptContext limits a retry to the remaining wait time. The first attempt gets the full
// --timeout.
func (w *outageWait) attemptContext(ctx context.Context) (context.Context, context.CancelFunc) {
	if w.forever || !w.reported {
		return ctx, func() {}
	}
	return context.WithTimeoutCause(ctx, max(w.remaining(), time.Second), client.ErrTimeout)
}

// report prints an error that interrupts the wait, once per cause.
func (w *outageWait) report(cause error) {
	w.reported = true
	if w.causes.IsNew(cause) {
		fmt.Fprintf(w.errOut, "coordd: still waiting; retrying after error: %v%s\n", cause, w.hint())
	}
}

// hint returns the end of a report, which names the setting that would have ended the wait.
func (w *outageWait) hint() string {
	if w.streaming || compat.WaitTimeout.Enabled() {
		return ""
	}
	return " (" + compat.WaitTimeout.Hint("fail during an outage") + ")"
}

// withRetryReports returns a context that makes the client library report its own retries to w.
func (w *outageWait) withRetryReports(ctx context.Context) context.Context {
	return callopt.With(ctx, func(o *callopt.Options) { o.OnOutage = w.report })
}

// retry calls attempt until it succeeds, fails for a reason other than an outage, or the wait time
// elapses.
func (w *outageWait) retry(ctx context.Context, attempt func(context.Context) error) error {
	for ctx = w.withRetryReports(ctx); ; {
		next := time.After(attemptSpacing)
		err := attempt(ctx)
		if errors.Is(err, retries.ErrLoginPeriod) {
			return fmt.Errorf("authentication failed after reconnecting to NATS (check --user and $COORDD_PASSWORD, "+
				"--tls-cert, --creds or --nkey): %w", client.ErrDenied)
		}
		if !isOutage(err) || ctx.Err() != nil || compat.WaitTimeout.Enabled() {
			return err
		}
		if w.expired() {
			if errors.Is(err, client.ErrSessionExpired) && w.limit > 0 {
				// report an outage, not a lost lock.
				return fmt.Errorf("%w: %v", client.ErrNoLeader, err)
			}
			return err
		}
		w.report(err)
		select {
		case <-next:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// connect retries until a server is reachable.
func (w *outageWait) connect(
	ctx context.Context, c *clientFlags, opts ...client.Option,
) (cl *client.Client, err error) {
	var last error
	err = w.retry(ctx, func(ctx context.Context) error {
		bounded, cancel := w.attemptContext(ctx)
		defer cancel()
		var err error
		// On timeout, keep the more specific previous error.
		if cl, err = c.connect(bounded, opts...); err != client.ErrTimeout {
			last = err
		}
		return last
	})
	return cl, err
}

type transientConnectError struct{ error }

func (e transientConnectError) Unwrap() error { return e.error }

// isTransientConnectError reports whether a client.Connect error may be temporary. This includes
// DNS failures, because container platforms remove a server's host name while it is down.
func isTransientConnectError(err error) bool {
	dialErr, ok := errors.AsType[*natsconn.DialError](err)
	return errors.Is(err, client.ErrNoLeader) || ok && dialErr.Kind() == natsconn.Unknown
}

// isOutage reports whether err is retryable for a command that does not hold a lock.
func isOutage(err error) bool {
	_, absent := errors.AsType[transientConnectError](err)
	return absent || retries.Continues(err) || errors.Is(err, client.ErrSessionExpired)
}

// closeAbandonedSession closes the session left by a failed attempt. A new leader extends every
// session, so the old session could otherwise be granted the lock and block the queue for a full
// TTL.
func closeAbandonedSession(ctx context.Context, cl *client.Client, s *client.Session) error {
	_ = s.Close(ctx) // stops renewals; sends nothing if the session has expired
	t := s.Token()
	req := &coorddv1.SessionCloseRequest{Session: t.Session, Secret: t.Secret, Cluster: t.Cluster}
	err := cl.Operator().Repeat(ctx, verb.SessionClose.Name, "", req, &coorddv1.SessionCloseReply{})
	if !retries.Continues(err) && retries.ClassOf(err) != retries.Login {
		return nil // if the close was rejected, the session expires
	}
	return fmt.Errorf("failed to close the previous session: %w", err)
}
