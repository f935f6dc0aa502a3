package service

import (
	"sync"
	"time"

	"github.com/coordd/coordd/internal/service/policy"
	"github.com/coordd/coordd/internal/verb"
)

// sessionAdmission applies policy.Admission, which sheds new sessions while renewals are slow.
type sessionAdmission struct {
	mu     sync.Mutex
	policy policy.Admission
}

// recordRenewal records the latency of a keepalive call whose response was just sent.
func (s *Service) recordRenewal(c *call) {
	now := time.Now()
	slow := now.Sub(c.arrived) > policy.SlowRenewal(s.cfg.Timing.KeepaliveWindow, s.cfg.ElectionTimeoutMax)
	s.admission.mu.Lock()
	defer s.admission.mu.Unlock()
	s.admission.policy.Renewed(now.Sub(s.started), len(c.Commands), slow)
}

// admitsSessions reports whether the load allows the sessions that c opens, if any. behind is the
// number of messages queued after c.
func (s *Service) admitsSessions(c *call, behind int) bool {
	backlogged := c.Keepalive && behind > backlogThreshold
	renews := c.urgent && c.Verb == verb.SessionOpen // the temporary session of a renewal over HTTP
	if renews || !backlogged && !onlyOpensSessions(c) {
		return true
	}
	s.admission.mu.Lock()
	defer s.admission.mu.Unlock()
	now := c.arrived.Sub(s.started)
	if backlogged {
		s.admission.policy.Backlogged(now)
		return true
	}
	return s.admission.policy.AdmitSession(now)
}

func onlyOpensSessions(c *call) bool {
	for i := range c.Commands {
		if !c.Commands[i].OpensSession() {
			return false
		}
	}
	return len(c.Commands) > 0
}

// shed rejects a call after policy.ShedDelay, which slows the client's retries. The call counts as
// in flight, so that a leader that steps down responds to it first.
func (r *leadership) shed(c *call, reason string) {
	if c.audit != nil { // the audit record needs the payload, which must not stay in memory
		r.rejectBusy(c, reason)
		return
	}
	c.Reset()
	c.counted = true
	r.s.responder.inFlight(c).Add(1)
	time.AfterFunc(policy.ShedDelay, func() {
		// A lease from a later term does not prove that no other leader has executed the request.
		if r.ctx.Err() != nil {
			r.s.responder.drop(c)
			return
		}
		r.rejectBusy(c, reason)
	})
}
