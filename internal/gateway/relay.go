package gateway

import (
	"context"
	"errors"
	"net/http"
	"strconv"
	"time"

	"github.com/nats-io/nats.go"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/admit"
	"github.com/coordd/coordd/internal/protocol/callopt"
	"github.com/coordd/coordd/internal/protocol/retry"
	"github.com/coordd/coordd/internal/protocol/verb"
)

// throttledHeader is set by a caller that retries BUSY itself. Its value is the number of times that
// the rate limit has rejected the call.
const throttledHeader = verb.ThrottledHeader

// beginRelay sets the retry policy for the requests that the call sends to the leader.
func (c *call) beginRelay() error {
	if values := c.r.Header[throttledHeader]; len(values) > 0 {
		n, err := strconv.ParseUint(values[0], 10, 32)
		if err != nil {
			return badRequest("invalid %s %.20q: must be a count, such as 0", throttledHeader, values[0])
		}
		c.relay.CallerRetries = true
		if n > 0 {
			c.relay.Prioritize()
		}
	}
	if c.priority != admit.Release { // a verb that releases continues without its caller
		c.relay.Caller = c.r.Context()
	}
	c.ctx = c.options.Init(c.ctx, func(o *callopt.Options) { o.Relay = &c.relay })
	return nil
}

// retries reports whether the call retries after a temporary rejection. A closed connection never
// reconnects.
func (c *call) retries(e *coorddv1.Error) bool { return !c.x.nc.IsClosed() && c.relay.Retries(e) }

// backoff returns the delay before the retry after err. That is usual, unless the rate limit has
// assigned the retry a later turn.
func (c *call) backoff(err error, usual time.Duration) time.Duration {
	e := errorOf(err)
	if retry.ClassOfResponse(e) != retry.Throttled {
		return usual
	}
	c.relay.Prioritize()
	return max(usual, retry.Pause(1, e.GetDetails()))
}

// sleep waits for d, and reports false if ctx ends first.
func (c *call) sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}

// priorityHeader returns the NATS header for the call's next request, or nil.
func (c *call) priorityHeader() nats.Header {
	if value := c.relay.NextHeader(); value != "" {
		return nats.Header{verb.ThrottledHeader: {value}}
	}
	return nil
}

// adviseRetry sets the headers that tell the caller when and where to retry.
func adviseRetry(w http.ResponseWriter, e *coorddv1.Error, err error) {
	class := retry.ClassOfResponse(e)
	adviseReconnect(w, e)
	status := statusOf(e)
	if status != http.StatusServiceUnavailable && (status != http.StatusTooManyRequests || !class.Temporary()) {
		return
	}
	seconds := 1
	if own, ok := errors.AsType[*rejection](err); ok && own.retryAfter != 0 {
		seconds = own.retryAfter
	} else if class == retry.Throttled {
		seconds = max(1, int((e.GetDetails().GetExpiresIn().AsDuration()+time.Second-1)/time.Second))
	}
	w.Header().Set("Retry-After", strconv.Itoa(seconds))
}

// adviseReconnect closes the connection after an error that another node might not have. Behind one
// address, only a new connection can reach that node.
func adviseReconnect(w http.ResponseWriter, e *coorddv1.Error) {
	if e.GetCode() == coorddv1.CodeNotLeader {
		requestReconnect(w)
	}
}
