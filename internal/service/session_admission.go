package service

import (
	"maps"
	"sync"
	"time"

	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/service/policy"
)

// sessionAdmission applies policy.Admission, which sheds new sessions while renewals are slow. It
// does so for each namespace, because a flood of one namespace's renewals delays only those.
type sessionAdmission struct {
	mu         sync.Mutex
	namespaces map[string]*policy.Admission // those whose renewals were slow recently
	sweptAt    time.Duration
}

// ofLocked returns the state of a namespace, and forgets the namespaces that have recovered.
func (a *sessionAdmission) ofLocked(ns string, now time.Duration) *policy.Admission {
	if now-a.sweptAt > time.Second {
		a.sweptAt = now
		maps.DeleteFunc(a.namespaces, func(_ string, p *policy.Admission) bool { return p.Recovered(now) })
	}
	if a.namespaces[ns] == nil {
		if a.namespaces == nil {
			a.namespaces = make(map[string]*policy.Admission)
		}
		a.namespaces[ns] = new(policy.Admission)
	}
	return a.namespaces[ns]
}

// recordRenewal records the latency of a keepalive call whose response was just sent.
func (s *Service) recordRenewal(c *call) {
	now := time.Now()
	slow := now.Sub(c.arrived) > policy.SlowRenewal(s.cfg.Timing.KeepaliveWindow, s.cfg.ElectionTimeoutMax)
	s.admission.mu.Lock()
	defer s.admission.mu.Unlock()
	if at := now.Sub(s.started); slow || s.admission.namespaces[c.Namespace] != nil {
		s.admission.ofLocked(c.Namespace, at).Renewed(at, len(c.Commands), slow)
	}
}

// admitsSessions reports whether the load allows the sessions that c opens, if any. behind is the
// number of messages that its namespace has queued after c.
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
		s.admission.ofLocked(c.Namespace, now).Backlogged(now)
		return true
	}
	p := s.admission.namespaces[c.Namespace]
	return p == nil || p.AdmitSession(now)
}

func onlyOpensSessions(c *call) bool {
	for i := range c.Commands {
		if !c.Commands[i].OpensSession() {
			return false
		}
	}
	return len(c.Commands) > 0
}
