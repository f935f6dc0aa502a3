package service

import (
	"slices"
	"sync"
	"time"

	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/service/policy"
)

// awaitedSessions guards a policy.Awaited.
type awaitedSessions struct {
	mu     sync.Mutex
	policy policy.Awaited
}

// recordAwaited records the sessions that will wait for a keepalive after they receive the
// responses or events of an entry. The responder calls it before publishing those.
func (s *Service) recordAwaited(calls []*call, events []machine.Event) {
	for _, c := range calls {
		for i := range c.Replies {
			if session := policy.AwaitsAfterReply(&c.Commands[i], &c.Replies[i]); session != 0 {
				s.addAwaited(session)
			}
		}
	}
	for i := range events {
		if e := &events[i]; policy.AwaitsAfterEvent(e) {
			s.addAwaited(e.Session)
		}
	}
}

func (s *Service) addAwaited(session uint64) {
	s.awaited.mu.Lock()
	defer s.awaited.mu.Unlock()
	s.awaited.policy.Add(time.Since(s.started), session)
}

// isUrgent reports whether a caller waits for the keepalive call c.
func (s *Service) isUrgent(c *call) bool {
	if c.Urgent {
		return true
	}
	s.awaited.mu.Lock()
	defer s.awaited.mu.Unlock()
	now := time.Since(s.started)
	return slices.ContainsFunc(c.Commands, func(cmd machine.Command) bool {
		return s.awaited.policy.Has(now, cmd.Session)
	})
}
