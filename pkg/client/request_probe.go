package client

import (
	"time"

	"github.com/coordd/coordd/internal/session"
	"github.com/coordd/coordd/pkg/client/internal/clock"
)

// newProbe returns the session.Probe of a new request. A request with its own timeout, such as a
// renewal, never probes. Neither does a process with many clients, which would all probe at once.
func (w *wire) newProbe(r *request) session.Probe {
	if !w.own || r.firstTimeout != 0 || w.gate.crowded() || !clock.Flows(w.clock) {
		return session.Probe{}
	}
	w.failover.mu.Lock()
	defer w.failover.mu.Unlock()
	return w.failover.rules.NewProbe()
}

// handleProbeTimer handles the timer of an attempt, and reports whether the attempt has timed out.
func (a *pendingRequest) handleProbeTimer() (timedOut bool) {
	action, wait := a.w.failover.probeExpired(&a.probe, a.w.clock.Now().Mono)
	switch action {
	case session.AttemptTimedOut:
		return true
	case session.ResendEarly:
		a.due = true
		return false
	case session.PingServer:
		a.w.startHealthCheck(func() time.Duration { return session.ProbeTimeout })
	}
	a.timer.Reset(wait)
	return false
}

func (f *failover) probeExpired(p *session.Probe, now time.Duration) (session.ProbeAction, time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return p.Expired(&f.rules, now)
}
