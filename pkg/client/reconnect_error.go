package client

import (
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/protocol/retry"
)

// causeRetention is how long the error of one server is reported. It covers a pass over five
// servers whose dials time out.
const causeRetention = 20 * time.Second

// reconnectError lists the reasons that reconnects fail, so that a stopped server does not hide the
// untrusted certificate of another. The client keeps its own copy, because nats.go forgets an error
// at the next attempt, and blocks LastError during a dial.
type reconnectError struct {
	causes []reconnectCause
	// denied is set if repeated rejections of the login explain an outage. Only then do they change
	// the error's class: an expired session stays lost.
	denied, loginOverdue bool
}

type reconnectCause struct {
	key string // the server's address if the error has one, and otherwise the error's text
	err error
	at  time.Duration // on the client's clock
}

func newReconnectCause(err error, at time.Duration) reconnectCause {
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Addr != nil {
		return reconnectCause{op.Addr.String(), err, at}
	}
	return reconnectCause{strings.ToLower(err.Error()), err, at} // nats.go varies the case
}

func (e *reconnectError) Error() string {
	texts := make([]string, len(e.causes))
	for i, c := range e.causes {
		texts[i] = c.err.Error()
	}
	return "failed to reconnect: " + strings.Join(texts, "; ")
}

// Unwrap omits network errors, because a dial timeout matches context.DeadlineExceeded.
func (e *reconnectError) Unwrap() (errs []error) {
	for _, c := range e.causes {
		if !isNetworkError(c.err) {
			errs = append(errs, c.err)
		}
		if e.denied && errors.Is(c.err, nats.ErrAuthorization) {
			errs = append(errs, ErrDenied, retry.Login)
			if e.loginOverdue {
				errs = append(errs, retry.ErrLoginPeriod)
			}
		}
	}
	return errs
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
	if cn.owned && errors.Is(err, nats.ErrNoServers) {
		return // summarizes dial errors that are recorded separately
	}
	now := cn.clock.Now().Mono
	cause := newReconnectCause(err, now)
	cn.mu.Lock()
	causes := slices.DeleteFunc(slices.Clone(cn.reconnectCauses), func(c reconnectCause) bool {
		return now-c.at >= causeRetention
	})
	i := slices.IndexFunc(causes, func(c reconnectCause) bool { return c.key == cause.key })
	if i < 0 {
		causes = append(causes, cause)
	} else {
		causes[i] = cause
	}
	cn.reconnectCauses = causes
	cn.mu.Unlock()
	if errors.Is(err, nats.ErrAuthorization) {
		cn.login.recordRejected(now) // wakes waits, which then read the causes
	}
	if i < 0 && !isNetworkError(err) {
		cn.log.Warn("failed to reconnect to NATS", "error", err)
	}
}

// explainDisconnect adds the reason that reconnects fail to err, unless err already has one.
func (cn *conn) explainDisconnect(err error) error {
	if cn == nil || cn.connected.Load() {
		return err
	}
	cn.mu.Lock()
	causes := cn.reconnectCauses
	cn.mu.Unlock()
	if _, explained := errors.AsType[*reconnectError](err); explained || causes == nil {
		return err
	}
	confirmed, overdue := cn.login.state()
	return chain(err, &reconnectError{causes, confirmed && errors.Is(err, retry.Outage), overdue})
}

// explainStall adds the connection's state to the error of a call that has waited for another
// goroutine's request since the given time.
func (cn *conn) explainStall(err error, since time.Duration) error {
	switch busy := cn.lastBusy.Load(); {
	case errors.Is(err, ErrNoLeader), errors.Is(err, ErrBusy):
	case cn.unreachable():
		err = chain(err, ErrNoLeader)
	case busy != nil && busy.at >= since:
		err = chain(err, busy.err)
	}
	return cn.explainDisconnect(err)
}

// busyResponse is a BUSY rejection and its time on the client's clock.
type busyResponse struct {
	err error
	at  time.Duration
}

// recordAttempt records why an attempt has failed.
func (cn *conn) recordAttempt(err error) {
	cn.leaderless.Store(retry.ClassOf(err) == retry.Outage)
	if errors.Is(err, ErrBusy) {
		cn.lastBusy.Store(&busyResponse{err, cn.clock.Now().Mono})
	}
}

// unreachable reports whether the connection is down or the latest attempt reached no leader.
func (cn *conn) unreachable() bool { return cn.leaderless.Load() || !cn.connected.Load() }
