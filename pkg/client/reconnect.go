package client

import (
	"maps"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/protocol/natsconn"
	"github.com/coordd/coordd/internal/protocol/session"
)

// reconnector applies the rules of session.Reconnect to a connection. nats.go holds its lock while
// it calls next, so the holder of mu must not call the connection.
type reconnector struct {
	mu    sync.Mutex
	rules session.Reconnect
	nc    *nats.Conn    // nil until Connect has dialed
	base  time.Duration // the connection's original timeout
	// origin is on the system clock, which the timeouts of nats.go use.
	origin time.Time
}

// start attaches the connection that Connect has dialed.
func (r *reconnector) start(nc *nats.Conn, singleURL bool) {
	server := nc.ConnectedUrl()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.nc = nc
	r.base = nc.Opts.Timeout
	r.origin = time.Now()
	r.rules = session.Reconnect{}
	if singleURL {
		r.rules.Single = server
	}
	r.rules.Connected(server)
}

// connected records a successful attempt.
func (r *reconnector) connected(server string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.rules.Connected(server)
}

// next selects one of the candidates, and sets the timeout of the attempt. nats.go has no setter
// for the timeout, so next must run in the callback that selects the server, on the only goroutine
// that reads these options.
func (r *reconnector) next(
	candidates []nats.Server, f *session.Failover, s session.FailoverInput,
) (_ *nats.Server, backoff time.Duration) {
	urls := make([]string, len(candidates))
	for i, server := range candidates {
		urls[i] = server.URL.String()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if passes := r.rules.FailedPasses(s.Servers); passes > 0 && s.Servers > 1 {
		backoff = r.backoff(passes)
	}
	i := r.rules.Next(urls, time.Since(r.origin))
	timeout := r.rules.Dial(urls[i], time.Since(r.origin)+backoff, r.base, f, s)
	if r.nc != nil {
		setDialTimeout(&r.nc.Opts, timeout)
	}
	return &candidates[i], backoff
}

// backoff returns the delay after a number of failed passes. The caller of Connect may have
// replaced the function that computes the delay.
func (r *reconnector) backoff(passes int) time.Duration {
	switch {
	case r.nc == nil:
		return jitter(reconnectBackoff)
	case r.nc.Opts.CustomReconnectDelayCB == nil:
		return r.nc.Opts.ReconnectWait
	}
	return r.nc.Opts.CustomReconnectDelayCB(passes)
}

func setDialTimeout(o *nats.Options, timeout time.Duration) {
	if o.Dialer != nil && o.Dialer.Timeout == o.Timeout {
		dialer := *o.Dialer // the caller may share the dialer
		dialer.Timeout = timeout
		o.Dialer = &dialer
	}
	if dialer, ok := o.CustomDialer.(*natsconn.Dialer); ok {
		dialer.SetTimeout(timeout)
	}
	o.Timeout = timeout
}

// shortestLease describes the client's session that expires first.
func (c *Client) shortestLease() session.Renewal {
	c.mu.Lock()
	defer c.mu.Unlock()
	return shortestLease(maps.Keys(c.sessions))
}
