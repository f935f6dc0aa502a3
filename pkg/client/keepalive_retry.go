package client

import (
	"time"

	"github.com/coordd/coordd/internal/session"
)

// pendingRenewal applies the rules of session.Renewal to one renewal request. The methods that
// return a decision accept a nil receiver, which stands for any other request.
type pendingRenewal struct {
	w              *wire
	ttl            time.Duration // the shortest TTL of the sessions
	began, expires time.Duration // on the client's clock
	// waiting is true if a session waits for a lock. Its caller depends on the renewal to detect a
	// failed server, so the client switches servers as it does for any other request.
	waiting bool
	overdue bool // an attempt has failed
}

// renewalRequest returns a request that renews the sessions. Call end on its renewal afterward.
func (w *wire) renewalRequest(subject string, sessions ...*Session) *request {
	p := &pendingRenewal{w: w, ttl: sessions[0].ttl, began: w.clock.Now().Mono}
	left := sessions[0].lease.remaining()
	for _, s := range sessions {
		p.ttl, left = min(p.ttl, s.ttl), min(left, s.lease.remaining())
		p.waiting = p.waiting || s.waiting()
	}
	p.expires = p.began + left
	return &request{subject: subject, firstTimeout: session.RenewalTimeout(p.ttl), renewal: p, failed: p.failed}
}

func (p *pendingRenewal) failed(error, bool) {
	if !p.overdue {
		p.overdue = true
		p.w.gate.addOverdue(1)
	}
}

func (p *pendingRenewal) end() {
	if p.overdue {
		p.w.gate.addOverdue(-1)
	}
}

func (p *pendingRenewal) state() session.Renewal {
	if p == nil {
		return session.Renewal{}
	}
	now := p.w.clock.Now().Mono
	return session.Renewal{TTL: p.ttl, Elapsed: now - p.began, Left: max(p.expires-now, 0)}
}

// canStay reports whether the request can wait that much longer for the current server.
func (p *pendingRenewal) canStay(wait time.Duration) bool {
	return p != nil && !p.waiting && p.state().CanStay(wait, len(p.w.nc.Servers()))
}
