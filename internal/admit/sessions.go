package admit

import (
	"maps"
	"sync"
	"time"

	"github.com/coordd/coordd/internal/admit/backlog"
)

// sessions sheds new sessions while renewals are slow. It does so for each namespace, because a flood
// of one namespace's renewals delays only those.
type sessions struct {
	started time.Time

	mu         sync.Mutex
	namespaces map[string]*backlog.SessionLimit // those whose renewals were slow recently
	sweptAt    time.Duration
}

// limitLocked returns the limit of a namespace, and forgets the namespaces that have recovered.
func (s *sessions) limitLocked(ns string, now time.Duration) *backlog.SessionLimit {
	if now-s.sweptAt > time.Second {
		s.sweptAt = now
		maps.DeleteFunc(s.namespaces, func(_ string, l *backlog.SessionLimit) bool { return l.Recovered(now) })
	}
	if s.namespaces[ns] == nil {
		s.namespaces[ns] = new(backlog.SessionLimit)
	}
	return s.namespaces[ns]
}

// Renewed records that the leader has responded to a request with the given number of keepalives.
func (c *Controller) Renewed(t *Ticket, keepalives int, took time.Duration) {
	s := &c.sessions
	slow := took > c.cfg.SlowRenewal
	s.mu.Lock()
	defer s.mu.Unlock()
	if at := t.Arrived.Sub(s.started) + took; slow || s.namespaces[t.Tenant] != nil {
		s.limitLocked(t.Tenant, at).Renewed(at, keepalives, slow)
	}
}

func (c *Controller) admitsSessions(t *Ticket) bool {
	backlogged := t.Priority == Keepalive && t.Behind > longBacklog
	if !backlogged && (!t.OpensSessions || t.Priority >= Renewal) {
		return true
	}
	s := &c.sessions
	s.mu.Lock()
	defer s.mu.Unlock()
	now := t.Arrived.Sub(s.started)
	if backlogged {
		s.limitLocked(t.Tenant, now).Backlogged(now)
		return true
	}
	l := s.namespaces[t.Tenant]
	return l == nil || l.AdmitSession(now)
}
