package session

import "time"

const (
	// A connection is steady if it has received steadyResponses responses, and their typical latency
	// is below steadyLatency. Silence is evidence of a failure only on a steady connection.
	steadyResponses, steadyLatency = 20, 10 * time.Millisecond
	// probeAfter is the age of a first attempt at which the client pings its server.
	probeAfter = 100 * time.Millisecond
	// ProbeTimeout is the timeout of that ping, which therefore ends with the first attempt.
	ProbeTimeout = FirstTimeout - probeAfter
	// After the first attempt, the request is resent every probeInterval until it is probeEnd old. An
	// election with the default timeouts ends in that period.
	probeInterval, probeEnd = 40 * time.Millisecond, 450 * time.Millisecond
	// probeSpacing is the minimum time between two probes that outlast the first attempt.
	probeSpacing = 10 * time.Second
)

// Probe shortens the failover from a frozen leader. Such a leader closes no connection, and NATS
// keeps routing requests to it, so a client notices only silence.
//
// If a steady connection falls silent, one of its requests probes for all: it pings the server
// during the first attempt instead of afterward, and then resends often. A stall that is shorter
// than the first attempt costs one ping. Longer stalls cost a connection at most one reconnect and
// five resends per probeSpacing.
//
// Each request has a Probe. The zero value never probes, and only keeps the attempt's deadline.
type Probe struct {
	state    probeState
	began    time.Duration // send time of the first attempt
	deadline time.Duration // regular timeout of the latest attempt
	resend   bool          // the next attempt is an additional one, which keeps the deadline
	resentAt time.Duration // time of the first additional attempt, or 0
}

type probeState uint8

const (
	probeOff probeState = iota
	probeEligible
	probeWatching // the timer is set for probeAfter
	probePinged
	probeResending
)

// ProbeAction is what a request does when its timer fires.
type ProbeAction uint8

// Probe actions.
const (
	// AttemptTimedOut means that the attempt has reached its regular timeout.
	AttemptTimedOut ProbeAction = iota
	// KeepWaiting means that the request only sets its timer again.
	KeepWaiting
	// PingServer is like KeepWaiting, but also starts a health check with ProbeTimeout.
	PingServer
	// ResendEarly means that the request sends another attempt without counting a failure.
	ResendEarly
)

// NewProbe returns the state for a request whose first attempt has FirstTimeout.
func (f *Failover) NewProbe() Probe {
	if !f.steady() {
		return Probe{}
	}
	return Probe{state: probeEligible}
}

func (f *Failover) steady() bool {
	return f.responses >= steadyResponses && f.latency < steadyLatency && f.switches == 0
}

// Sent records an attempt with the given regular timeout, and returns the duration of its timer.
func (p *Probe) Sent(now, timeout time.Duration) time.Duration {
	if !p.resend {
		p.deadline = now + timeout
	}
	p.resend = false
	switch p.state {
	case probeEligible:
		p.state = probeWatching
		p.began = now
		return probeAfter
	case probePinged, probeResending:
		if next := now + probeInterval; next <= p.began+probeEnd && next < p.deadline {
			p.state = probeResending
			return probeInterval
		}
	}
	p.state = probeOff
	return p.deadline - now
}

// Expired handles the timer of the latest attempt. wait is the next duration of the timer for
// KeepWaiting and PingServer.
func (p *Probe) Expired(f *Failover, now time.Duration) (_ ProbeAction, wait time.Duration) {
	wait = p.deadline - now
	switch {
	case p.state == probeOff || p.state == probePinged || wait <= 0:
		return AttemptTimedOut, 0
	case p.state == probeWatching && f.steady() && now >= f.nextProbe && now-f.respondedAt >= probeAfter/2:
		p.state = probePinged
		f.nextProbe = now + probeSpacing
		return PingServer, wait
	case p.state == probeResending && f.respondedAt < p.began+probeAfter:
		p.resend = true
		if p.resentAt == 0 {
			p.resentAt = now
		}
		return ResendEarly, 0
	}
	p.state = probeOff // the cluster responds, or another request probes
	return KeepWaiting, wait
}

// Responded records a response to the attempt that was sent at the given time. The result is true
// if only an additional attempt has reached a leader. The connection's other requests are then
// lost too, and the client resends them.
func (p *Probe) Responded(sent time.Duration) (resendOthers bool) {
	resendOthers = p.resentAt != 0 && sent >= p.resentAt
	p.resentAt = 0
	return resendOthers
}
