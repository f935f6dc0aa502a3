package natsconn

import (
	"cmp"
	"errors"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
)

// Repairer reconnects after a reload of NATS has damaged a connection. Only a new connection gets its
// dropped subscriptions back, and learns of a restored max_payload.
type Repairer struct{ attempts, due atomic.Int64 }

// Note schedules a reconnect if err calls for one. The delay grows to a minute, unless the inbox is
// lost. A subject that was never permitted causes no reconnect, because clients also poll.
func (r *Repairer) Note(nc *nats.Conn, err error) {
	delay := time.Second << min(r.attempts.Load(), 6)
	stillDenied := r.attempts.Load() > 0 && deniesSubscribeBelow(err, "")
	if deniesSubscribeBelow(err, cmp.Or(nc.Opts.InboxPrefix, nats.InboxPrefix)) {
		delay = min(delay, 2*time.Second)
	} else if !stillDenied && !IsRevoked(err) && !errors.Is(err, nats.ErrMaxPayload) {
		return
	}
	at := time.Now().Add(delay).UnixNano()
	if due := r.due.Load(); (due == 0 || at < due) && r.due.CompareAndSwap(due, at) {
		time.AfterFunc(delay, func() {
			if r.due.CompareAndSwap(at, 0) {
				r.attempts.Add(1)
				_ = nc.ForceReconnect() // fails only on a closed connection
			}
		})
	}
}

// IsDeaf reports whether the connection explains a request's timeout: the server does not respond to
// a ping, or its subscription limit may have rejected the inbox.
func IsDeaf(nc *nats.Conn, timeout time.Duration) bool {
	return errors.Is(nc.FlushTimeout(timeout), nats.ErrTimeout) || errors.Is(nc.LastError(), nats.ErrMaxSubscriptionsExceeded)
}
