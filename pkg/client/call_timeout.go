package client

import (
	"context"
	"errors"
	"time"

	"github.com/coordd/coordd/internal/base/stall"
	"github.com/coordd/coordd/internal/protocol/retry"
	"github.com/coordd/coordd/pkg/client/internal/clock"
	"github.com/coordd/coordd/pkg/idgen/alloc"
)

// errRetryTimeout ends the context of a retry. contextError reports it as ErrTimeout, because the
// caller's context is not done.
var errRetryTimeout = errors.New("client timeout exceeded during a retry")

// retryAfterExpiry calls attempt a second time if its session has expired and the request is
// repeatable. The retry gets only the rest of the timeout.
func (c *Client) retryAfterExpiry(
	ctx context.Context, timeout time.Duration, attempt func(context.Context) (repeatable bool, err error),
) error {
	began := c.clock.Now().Mono
	repeatable, err := attempt(ctx)
	if !repeatable || !errors.Is(err, ErrSessionExpired) {
		return err
	}
	ctx, cancel := clock.WithTimeout(ctx, c.clock, timeout-(c.clock.Now().Mono-began), errRetryTimeout)
	defer cancel()
	_, err = attempt(ctx)
	return err
}

// limitWaiters makes the time behind a failed fetch count toward the timeout of each waiting call.
func (c *Client) limitWaiters(timeout time.Duration, fetch alloc.Fetch) alloc.Fetch {
	return func(ctx context.Context, count, minCount int64) (Range, error) {
		r, err := fetch(ctx, count, minCount)
		if err == nil || !clock.IsRealTime(c.clock) { // the limit uses the system clock
			return r, err
		}
		timedOut := ErrTimeout
		switch retry.ClassOf(err) {
		case retry.Outage, retry.Busy, retry.Throttled, retry.Login: // the failure explains the timeout
			timedOut = err
		}
		return r, &stall.Error{Err: err, Timeout: timeout, TimedOut: timedOut}
	}
}
