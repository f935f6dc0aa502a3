package client

import (
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
)

// longestReconnect caps the timeout of one reconnect attempt. The cap leaves time for another
// attempt within the default lease.
const longestReconnect = 4 * time.Second

// reconnectTimeout doubles the timeout of reconnect attempts after every second attempt that timed
// out. With a fixed timeout, clients of overloaded servers abandon each handshake before it
// completes and start another, which sustains the overload. One hung server does not raise it.
type reconnectTimeout struct {
	nc atomic.Pointer[nats.Conn] // nil until Connect has dialed
	// connected is set after a successful attempt.
	connected atomic.Bool

	// Only the reconnect goroutine of nats.go uses these fields.
	base     time.Duration // the connection's original timeout
	began    time.Time     // start of the previous attempt
	timeouts int           // since the last successful attempt
}

// next returns the timeout of an attempt that starts now. previous is the timeout of the previous
// attempt.
func (r *reconnectTimeout) next(now time.Time, previous time.Duration) time.Duration {
	switch connected := r.connected.Swap(false); {
	case r.base == 0:
		r.base = previous
	case connected:
		r.timeouts = 0
	case now.Sub(r.began) >= previous:
		r.timeouts++
	}
	r.began = now
	return max(r.base, min(r.base<<min(r.timeouts/2, 8), longestReconnect))
}

// apply sets the timeout of the next attempt. nats.go has no setter for it, so apply must run in
// the callback that selects the server, on the only goroutine that reads these options.
func (r *reconnectTimeout) apply() {
	nc := r.nc.Load()
	if nc == nil {
		return
	}
	o := &nc.Opts
	timeout := r.next(time.Now(), o.Timeout)
	if o.Dialer != nil && o.Dialer.Timeout == o.Timeout {
		dialer := *o.Dialer // the caller may share the dialer
		dialer.Timeout = timeout
		o.Dialer = &dialer
	}
	o.Timeout = timeout
}
