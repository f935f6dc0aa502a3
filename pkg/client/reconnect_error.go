package client

import (
	"errors"
	"io"
	"net"
	"time"

	"github.com/nats-io/nats.go"
)

// rejectionPrecedence is how long a failed handshake takes precedence over network errors, so that
// a stopped server does not hide the untrusted certificate of another.
const rejectionPrecedence = 10 * time.Second

// reconnectError is the reason that reconnects fail. The client keeps its own copy, because nats.go
// forgets the error at the next attempt, and blocks LastError during a dial.
type reconnectError struct {
	err error
	at  time.Duration // on the client's clock
}

func (e *reconnectError) Error() string { return "failed to reconnect: " + e.err.Error() }

// Unwrap omits a network error, because a dial timeout matches context.DeadlineExceeded.
func (e *reconnectError) Unwrap() error {
	if isNetworkError(e.err) {
		return nil
	}
	return e.err
}

func isNetworkError(err error) bool {
	if op, ok := errors.AsType[*net.OpError](err); ok {
		return op.Op != "remote error" // a TLS alert
	}
	_, network := errors.AsType[net.Error](err)
	return network || timedOut(err) || errors.Is(err, io.EOF)
}

// observeDialErrors returns an option that calls f in addition to the caller's handler.
func observeDialErrors(f func(error)) nats.Option {
	return func(o *nats.Options) error {
		handler := o.ReconnectErrCB
		o.ReconnectErrCB = func(nc *nats.Conn, err error) {
			f(err)
			if handler != nil {
				handler(nc, err)
			}
		}
		return nil
	}
}

// recordReconnectError records the connection's last error, which may be nil, during a disconnect.
func (cn *conn) recordReconnectError(err error) {
	if err == nil || cn.connected.Load() {
		return
	}
	if errors.Is(err, nats.ErrPermissionViolation) || errors.Is(err, nats.ErrSlowConsumer) {
		return // left over from the previous connection
	}
	now := cn.clock.Now().Mono
	if errors.Is(err, nats.ErrAuthorization) {
		cn.rejectedAt.Store(int64(now))
	}
	last := cn.reconnectErr.Load()
	rejected := last != nil && !isNetworkError(last.err) && now-last.at < rejectionPrecedence
	switch network := isNetworkError(err); {
	case network && rejected:
		return
	case !network && !rejected:
		cn.log.Warn("failed to reconnect to NATS", "error", err)
	}
	cn.reconnectErr.CompareAndSwap(last, &reconnectError{err, now})
}

// explainDisconnect adds the reason that reconnects fail to err, unless err already has one.
func (cn *conn) explainDisconnect(err error) error {
	if cn == nil || cn.connected.Load() {
		return err
	}
	reason := cn.reconnectErr.Load()
	if _, explained := errors.AsType[*reconnectError](err); explained || reason == nil {
		return err
	}
	return chain(err, reason)
}
