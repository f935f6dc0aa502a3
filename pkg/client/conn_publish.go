package client

import (
	"bytes"
	"context"
	"errors"
	"strconv"
	"sync/atomic"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/pkg/client/internal/clock"
)

// Every method of a nats.Conn blocks while nats.go dials or writes to a frozen server. A call with a
// context therefore uses the connection on its own goroutine only while the server is responsive.

// responsive reports whether the server has responded since the last failed or abandoned attempt.
func (cn *conn) responsive() bool { return !cn.unreachable() && !cn.silent.Load() }

// interruptible runs f in a goroutine, and returns its result, or the zero value as soon as ctx is
// done. f may outlive the call.
func interruptible[T any](ctx context.Context, f func() T) (result T) {
	results := make(chan T, 1)
	go func() { results <- f() }()
	select {
	case result = <-results:
	case <-ctx.Done():
	}
	return result
}

// publish sends another attempt of x. An error means that the attempt is never sent; during a
// reconnect, that error is nats.ErrDisconnected.
func (cn *conn) publish(ctx context.Context, x *exchange, body []byte) (err error) {
	var buf [64]byte
	reply := append(strconv.AppendUint(append(buf[:0], cn.inbox...), x.id, 36), '-')
	reply = strconv.AppendInt(reply, int64(len(x.sent)), 36)
	// Record the time before sending, because leases are measured from it.
	x.sent = append(x.sent, cn.clock.Now())
	header := x.header
	if cn.owned && cn.affinity.located.Load() != nil {
		if header == nil {
			header = nats.Header{}
		}
		header.Set(verb.LocateHeader, "leader")
	}
	if cn.responsive() {
		x.priorErr = cn.nc().LastError()
		return cn.write(x.subject, string(reply), header, body)
	}
	m := &nats.Msg{Subject: x.subject, Reply: string(reply), Header: header, Data: bytes.Clone(body)}
	x.priorErr, err = cn.publishInterruptibly(ctx, m)
	return err
}

// publishInterruptibly also returns the connection's last error before the message.
func (cn *conn) publishInterruptibly(ctx context.Context, m *nats.Msg) (priorErr, err error) {
	type result struct{ priorErr, err error }
	var decided atomic.Bool // set by the goroutine to send m, or by the caller to drop m
	r := interruptible(ctx, func() (r result) {
		nc := cn.nc()
		r.priorErr = nc.LastError()
		if nc.IsReconnecting() {
			cn.recordReconnectError(r.priorErr)
			if cn.owned {
				cn.affinity.pool.restore(nc)
			}
		} else if !decided.Swap(true) {
			r.err = cn.write(m.Subject, m.Reply, m.Header, m.Data)
		}
		return r
	})
	switch {
	case decided.Swap(true):
		return r.priorErr, r.err
	case ctx.Err() != nil && cn.connected.Load():
		return r.priorErr, chain(ErrTimeout, contextError(ctx))
	}
	return r.priorErr, nats.ErrDisconnected
}

func (cn *conn) write(subject, reply string, header nats.Header, body []byte) (err error) {
	if header != nil {
		err = cn.nc().PublishMsg(&nats.Msg{Subject: subject, Reply: reply, Header: header, Data: body})
	} else {
		err = cn.nc().PublishRequest(subject, reply, body)
	}
	if err == nil {
		clock.Notify(cn.clock, clock.Sent)
	} else if errors.Is(err, nats.ErrReconnectBufExceeded) { // the buffer is disabled
		return nats.ErrDisconnected
	}
	return err
}
