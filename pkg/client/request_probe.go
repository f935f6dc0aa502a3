package client

import (
	"time"

	"github.com/coordd/coordd/internal/protocol/session"
	"github.com/coordd/coordd/pkg/client/internal/clock"
)

// newProbe returns the session.Probe of a new request. A request with its own timeout, such as a
// renewal, never probes. Neither does a process with many clients, which would all probe at once.
func (cn *conn) newProbe(r *request) session.Probe {
	if !cn.owned || r.firstTimeout != 0 || cn.limiter.hasManyClients() || !clock.IsRealTime(cn.clock) {
		return session.Probe{}
	}
	cn.failover.mu.Lock()
	defer cn.failover.mu.Unlock()
	return cn.failover.rules.NewProbe()
}

// handleProbeTimer handles the timer of an attempt, and reports whether the attempt has timed out.
func (a *pendingRequest) handleProbeTimer() (timedOut bool) {
	action, wait := a.conn.failover.probeExpired(&a.probe, a.conn.clock.Now().Mono)
	switch action {
	case session.AttemptTimedOut:
		return true
	case session.ResendEarly:
		a.due = true
		return false
	case session.PingServer:
		a.conn.startHealthCheck(func() time.Duration { return session.ProbeTimeout })
	}
	a.timer.Reset(wait)
	return false
}

func (f *failover) probeExpired(p *session.Probe, now time.Duration) (session.ProbeAction, time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return p.Expired(&f.rules, now)
}
