package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/natsconn"
	retries "github.com/coordd/coordd/internal/retry"
	"github.com/coordd/coordd/internal/verb"
	"github.com/coordd/coordd/pkg/client"
)

// attemptSpacing is the minimum interval between the starts of two attempts.
const attemptSpacing = 500 * time.Millisecond

// outageWait retries a command through outages until the user's wait time elapses.
type outageWait struct {
	errOut   io.Writer
	forever  bool
	limit    time.Duration // 0 means a single attempt, unless forever is set
	began    time.Time
	reported bool
	rejected atomic.Bool // a server rejected the credentials during the current attempt
}

func newOutageWait(errOut io.Writer, forever bool, limit time.Duration) *outageWait {
	return &outageWait{errOut: errOut, forever: forever, limit: limit, began: time.Now()}
}

func (w *outageWait) over() bool { return !w.forever && time.Since(w.began) >= w.limit }

// remainder returns the remaining wait time for the next request. It returns 0 only if the command
// makes a single attempt.
func (w *outageWait) remainder() time.Duration {
	return max(w.limit-time.Since(w.began), min(w.limit, time.Millisecond))
}

// bound limits a retry to the remaining wait time. The first attempt gets the full --timeout.
func (w *outageWait) bound(ctx context.Context) (context.Context, context.CancelFunc) {
	if w.forever || !w.reported {
		return ctx, func() {}
	}
	return context.WithTimeoutCause(ctx, max(w.remainder(), time.Second), client.ErrTimeout)
}

// report prints the first error that interrupts the wait.
func (w *outageWait) report(cause error) {
	if !w.reported {
		w.reported = true
		fmt.Fprintf(w.errOut, "coordd: still waiting; retrying after error: %v\n", cause)
	}
}

// reporting returns a context that makes the client library report its own retries to w.
func (w *outageWait) reporting(ctx context.Context) context.Context {
	return retries.WithNotice(ctx, w.report)
}

// retry calls attempt until it succeeds, fails for a reason other than an outage, or the wait time
// elapses.
func (w *outageWait) retry(ctx context.Context, attempt func(context.Context) error) error {
	for ctx = w.reporting(ctx); ; {
		next := time.After(attemptSpacing)
		w.rejected.Store(false)
		err := attempt(ctx)
		if !isOutage(err) || ctx.Err() != nil {
			return err
		}
		if w.rejected.Load() && errors.Is(err, nats.ErrDisconnected) {
			return fmt.Errorf("authentication failed after reconnecting to NATS (check --user and $COORDD_PASSWORD, --creds or --nkey): %w", client.ErrDenied)
		}
		if w.over() {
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
func (w *outageWait) connect(ctx context.Context, c *clientFlags, opts ...client.Option) (cl *client.Client, err error) {
	opts = append(opts, client.WithNATSOptions(w.recordRejections))
	var last error
	err = w.retry(ctx, func(ctx context.Context) error {
		bounded, cancel := w.bound(ctx)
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

// recordRejections is a NATS option that records authentication failures, so that the command can
// stop waiting. The connection itself retries rejected credentials forever.
func (w *outageWait) recordRejections(o *nats.Options) error {
	next := o.AsyncErrorCB // installed by the client library
	o.AsyncErrorCB = func(nc *nats.Conn, sub *nats.Subscription, err error) {
		if errors.Is(err, nats.ErrAuthorization) {
			w.rejected.Store(true)
		}
		next(nc, sub, err)
	}
	return nil
}

// noServer marks a connection failure as retryable.
type noServer struct{ error }

func (e noServer) Unwrap() error { return e.error }

// serverMayAppear reports whether a client.Connect error may be temporary. This includes DNS
// failures, because container platforms remove a server's host name while it is down.
func serverMayAppear(err error) bool {
	why, ok := errors.AsType[*natsconn.DialError](err)
	return errors.Is(err, client.ErrNoLeader) || ok && why.Kind() == natsconn.Unknown
}

// isOutage reports whether err is retryable for a command that does not hold a lock.
func isOutage(err error) bool {
	_, absent := errors.AsType[noServer](err)
	return absent || errors.Is(err, client.ErrNoLeader) || errors.Is(err, client.ErrTimeout) ||
		errors.Is(err, client.ErrBusy) || errors.Is(err, client.ErrSessionExpired)
}

// retire closes the session left by a failed attempt. A new leader extends every session, so the
// old session could otherwise be granted the lock and block the queue for a full TTL.
func retire(ctx context.Context, cl *client.Client, s *client.Session) error {
	_ = s.Close(ctx) // stops renewals; sends nothing if the session has expired
	t := s.Token()
	req := &coorddv1.SessionCloseRequest{Session: t.Session, Secret: t.Secret, Cluster: t.Cluster}
	err := cl.Operator().Repeat(ctx, verb.SessionClose.Name, "", req, &coorddv1.SessionCloseReply{})
	if code := codeOf(err); code == coorddv1.CodeSessionExpired || code == coorddv1.CodeSessionUnknown || !isOutage(err) {
		return nil // if the close was rejected, the session expires
	}
	return fmt.Errorf("failed to close the previous session: %w", err)
}
