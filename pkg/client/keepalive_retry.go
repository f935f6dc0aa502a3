package client

import (
	"iter"
	"slices"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/protocol/session"
	"github.com/coordd/coordd/internal/protocol/verb"
)

// pendingRenewal applies the rules of session.Renewal to one renewal request.
type pendingRenewal struct {
	conn     *conn
	sessions []*Session
	began    time.Duration // on the client's clock
	waiting  bool          // a session waits for a lock
	overdue  bool          // an attempt has failed
	holds    string        // value of verb.HoldsHeader for the body that was encoded last
}

// renewalRequest returns a request that renews the sessions. Call end on its renewal afterward.
func (cn *conn) renewalRequest(subject string, sessions ...*Session) *request {
	p := &pendingRenewal{conn: cn, sessions: sessions, began: cn.clock.Now().Mono}
	ttl := sessions[0].ttl
	for _, s := range sessions {
		ttl = min(ttl, s.ttl)
		p.waiting = p.waiting || s.waiting()
	}
	return &request{subject: subject, firstTimeout: session.RenewalTimeout(ttl), renewal: p, failed: p.failed}
}

func (p *pendingRenewal) failed(error, bool) {
	if !p.overdue {
		p.overdue = true
		p.conn.overdue.Add(1)
		p.conn.limiter.addOverdue(1)
	}
}

func (p *pendingRenewal) end() {
	if p.overdue {
		p.conn.overdue.Add(-1)
		p.conn.limiter.addOverdue(-1)
	}
}

// header returns the NATS header for the body that was encoded last, or nil. A nil receiver stands
// for any other request.
func (p *pendingRenewal) header() nats.Header {
	if p == nil || p.holds == "" {
		return nil
	}
	return nats.Header{verb.HoldsHeader: {p.holds}}
}

// state describes the renewal. A nil receiver stands for any other request.
func (p *pendingRenewal) state() session.Renewal {
	if p == nil {
		return session.Renewal{}
	}
	r := shortestLease(slices.Values(p.sessions))
	r.Elapsed = p.conn.clock.Now().Mono - p.began
	r.Waiting = p.waiting
	return r
}

// shortestLease returns the TTL and the remaining lease of the session that expires first. An
// expired session no longer counts, because the other sessions of a batch still have a deadline.
func shortestLease(sessions iter.Seq[*Session]) (r session.Renewal) {
	for s := range sessions {
		left := session.BeforeGrace(s.lease.remaining(), s.cfg.grace)
		if left > 0 && (r.Left == 0 || left < r.Left) {
			r.TTL = s.ttl
			r.Left = left
		}
	}
	return r
}
