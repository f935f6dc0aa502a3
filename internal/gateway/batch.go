package gateway

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/nats-io/nats.go"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/retry"
	"github.com/coordd/coordd/internal/protocol/session"
	"github.com/coordd/coordd/internal/protocol/verb"
)

const (
	// batchAttemptTimeout is the timeout of the first attempt. The timeout doubles after each
	// attempt that gets no response.
	batchAttemptTimeout = time.Second
	// batchTimeout bounds all attempts together, unless Config.Timeout is set.
	batchTimeout = 5 * time.Second
	batchBackoff = 50 * time.Millisecond
	// batchResponses leaves room for the late responses to earlier attempts.
	batchResponses = 8
)

// batch forwards a batch unchanged, because no protobuf message matches the JSON form of its
// commands and results. The commands carry a session and sequence numbers, so the batch is safe to
// resend.
func batch(c *call) error {
	body, err := json.Marshal(c.params)
	c.endTurn()
	if err != nil {
		return badRequest("invalid JSON body: %v", err)
	}
	ctx, cancel := context.WithTimeout(c.ctx, cmp.Or(c.g.cfg.Timeout, batchTimeout))
	defer cancel()
	subject := c.g.prefix + verb.Batch.Subject(c.ns, "")
	outcomeUnknown := false // an earlier attempt may have been executed
	retries := session.NewRetry(0)
	responses := make(chan input, batchResponses)
	for attempt, timeout := uint64(0), batchAttemptTimeout; ; attempt++ {
		sent := time.Now()
		response, err := c.attemptBatch(ctx, subject, body, timeout, attempt, responses)
		switch {
		case err == nil && outcomeUnknown && !resultsCoverLostAttempt(response):
			return errBatchUnknown
		case err == nil:
			c.batchResponse = response
			return c.respondEncoded(response, c.route.out)
		case !retry.NotExecuted(codeOf(err)):
			outcomeUnknown, timeout = true, 2*timeout
		case !outcomeUnknown && codeOf(err) == coorddv1.CodeNotLeader && c.g.shouldFailFast():
			return err
		}
		if e := errorOf(err); e.GetRetryable() && c.retries(e) {
			backoff := batchBackoff
			if e.GetCode() == coorddv1.CodeNotLeader {
				backoff = retries.NoLeader(time.Since(sent))
			}
			backoff = c.backoff(err, backoff/2+rand.N(backoff))
			// Do not retry if there is no time left for a response, because the outcome would
			// become unknown.
			if end, _ := ctx.Deadline(); c.sleep(ctx, backoff) && !c.relay.Abandons(retry.ClassOfResponse(e)) &&
				time.Until(end) > batchBackoff {
				continue
			}
		}
		if outcomeUnknown {
			return reject(coorddv1.CodeTimeout,
				"the batch may have been executed: an attempt got no response, and the last one failed: %v", err)
		}
		return err
	}
}

var errBatchUnknown = reject(coorddv1.CodeOutcomeUnknown,
	"the batch may have been executed: one attempt got no response, and some commands were rejected in another attempt")

// resultsCoverLostAttempt reports whether one attempt's results also apply to an attempt that got
// no response.
func resultsCoverLostAttempt(response []byte) bool {
	var r struct {
		Results []struct{ Error *struct{ Code string } }
	}
	if json.Unmarshal(response, &r) != nil {
		return false
	}
	for _, result := range r.Results {
		if result.Error != nil && !retry.IsCached(result.Error.Code) {
			return false
		}
	}
	return true
}

// attemptBatch sends the batch once. It also accepts the late results of an earlier attempt, because
// a slow batch outlasts every attempt.
func (c *call) attemptBatch(batchCtx context.Context, subject string, body []byte, timeout time.Duration,
	attempt uint64, responses chan input,
) ([]byte, error) {
	x := c.x
	ctx, cancel := context.WithTimeout(batchCtx, timeout)
	defer cancel()
	ctx, deny := context.WithCancelCause(ctx)
	defer deny(nil)
	denied := &denial{subject, func() { deny(nats.ErrPermissionViolation) }}
	x.denials.watch(denied)
	defer x.denials.unwatch(denied)
	id, err := x.inbox.open(x.nc, responses)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(batchCtx, func() { x.inbox.forget(id) })
	var msg *nats.Msg
	err = x.nc.PublishMsg(&nats.Msg{Subject: subject, Reply: x.inbox.subject(id, attempt), Data: body, Header: c.priorityHeader()})
	for err == nil && msg == nil {
		select {
		case in := <-responses:
			if in.attempt == attempt || !noResponders(in.msg) && in.msg.Header.Get(coorddv1.ErrorCodeHeader) == "" {
				msg = in.msg
			}
		case <-ctx.Done():
			err = ctx.Err()
		}
	}
	switch {
	case err == nil && noResponders(msg):
		return nil, errNoLeader
	case errors.Is(err, nats.ErrReconnectBufExceeded):
		// There is no reconnect buffer, so nothing was sent.
		return nil, reject(coorddv1.CodeNotLeader, "this node is not connected to NATS")
	case errors.Is(err, nats.ErrMaxPayload):
		return nil, reject(coorddv1.CodeTooLarge, "batch of %d bytes exceeds the NATS server's payload limit", len(body))
	case err != nil && context.Cause(ctx) == nats.ErrPermissionViolation:
		return nil, errDenied(verb.Publish, subject)
	case err != nil:
		return nil, reject(coorddv1.CodeTimeout, "request timed out: %v", err)
	case msg.Header.Get(coorddv1.ErrorCodeHeader) == "":
		return msg.Data, nil
	}
	var r coorddv1.ErrorReply
	if err := readMessage(msg.Data, &r); err != nil {
		return nil, err
	}
	return nil, asError(r.GetError())
}
