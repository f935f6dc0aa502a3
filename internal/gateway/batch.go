package gateway

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/nats-io/nats.go"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/api/coordd/v1/subjects"
)

const (
	// batchTry is how long one try has, batchLimit all of them together.
	batchTry, batchLimit = time.Second, 5 * time.Second
	batchPause           = 50 * time.Millisecond
)

// batch passes a batch on as it is: what its commands say, and what comes of them, is JSON that no message has. Its commands have a
// session and numbers, so that it may be sent again.
func batch(c *call) error {
	body, err := json.Marshal(c.params)
	if err != nil {
		return badRequest("the JSON body is not right: %v", err)
	}
	ctx, cancel := context.WithTimeout(c.ctx, batchLimit)
	defer cancel()
	for subject := c.g.prefix + subjects.Client(c.ns, "batch", ""); ; {
		answer, err := tryBatch(ctx, c.x, subject, body)
		if err == nil {
			c.wrote = true
			writeJSON(c.w, 200, answer)
			return nil
		}
		if !errorOf(err).GetRetryable() {
			return err
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(batchPause):
		}
	}
}

func tryBatch(ctx context.Context, x *caller, subject string, body []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, batchTry)
	defer cancel()
	ctx, deny := context.WithCancelCause(ctx)
	defer deny(nil)
	defer x.onDenial(subject, func() { deny(nats.ErrPermissionViolation) })()
	msg, err := x.nc.RequestWithContext(ctx, subject, body)
	switch {
	case errors.Is(err, nats.ErrNoResponders):
		return nil, refuse(coorddv1.CodeNotLeader, "there is no leader at the moment")
	case err != nil && context.Cause(ctx) == nats.ErrPermissionViolation:
		return nil, refuse(coorddv1.CodeDenied, "NATS does not let this user publish to %s", subject)
	case err != nil:
		return nil, refuse(coorddv1.CodeTimeout, "no answer came in time: %v", err)
	case msg.Header.Get(coorddv1.ErrorCodeHeader) == "":
		return msg.Data, nil
	}
	var r coorddv1.ErrorReply
	if err := readMessage(msg.Data, &r); err != nil {
		return nil, err
	}
	return nil, wrong(r.GetError())
}
