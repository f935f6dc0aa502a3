package client

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/coordd/coordd/internal/protocol/callopt"
	"github.com/coordd/coordd/internal/protocol/compat"
	"github.com/coordd/coordd/internal/protocol/retry"
)

// outagePolicy selects how a wait reacts to an outage.
type outagePolicy uint8

const (
	retryAlways    outagePolicy = iota // for calls that 0.2.0 lacked, or also retried
	retryByDefault                     // compat.WaitTimeout would end the wait
	failInOutage                       // compat.WaitTimeout is set
)

var waitTimeoutHint = compat.WaitTimeout.Hint("fail during an outage")

// ignoreWaitTimeout exempts the waits of long-running loops from compat.WaitTimeout.
func ignoreWaitTimeout(o *lockOptions) { o.retryAlways = true }

// newCompatWaiter returns a waiter for a call that an outage ended in 0.2.0.
func (c *Client) newCompatWaiter(limit time.Duration) waiter {
	w := c.newWaiter(limit)
	w.policy = retryByDefault
	if c.cfg.waitTimeout {
		w.policy = failInOutage
	}
	return w
}

// logInterruption logs that the wait continues. A program that set WithTimeout may expect an error
// instead, so that program gets one warning even without a logger.
func (w *waiter) logInterruption(ctx context.Context, cause error) {
	message := "wait interrupted; retrying"
	if w.tryLock {
		message = "TryLock failed; returning false"
	}
	cfg := &w.c.cfg
	switch class := retry.ClassOf(cause); {
	case callopt.Of(ctx).OnOutage != nil: // the caller prints its own message
	case class == retry.Quota || class == retry.Login: // an operator may have to act
		cfg.warnAlways(ctx, message, "error", cause)
	case w.policy != retryByDefault:
		cfg.log.Warn(message, "error", cause)
	case cfg.hasLogger:
		cfg.log.Warn(message, "error", cause, "hint", waitTimeoutHint)
	case cfg.timeoutWarning != nil:
		cfg.timeoutWarning.Do(func() {
			cfg.logFallback(ctx, slog.LevelWarn, message, "error", cause, "hint", waitTimeoutHint)
		})
	}
}

// withHint names the setting in the error of a wait that the setting would have ended earlier.
func (w *waiter) withHint(ctx context.Context, err error) error {
	if w.policy != retryByDefault || !w.needsHint || callopt.Of(ctx).OnOutage != nil {
		return err
	}
	w.needsHint = false // an error can be explained twice
	return fmt.Errorf("%w (%s)", err, waitTimeoutHint)
}
