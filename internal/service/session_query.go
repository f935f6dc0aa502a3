package service

import (
	"context"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/ring"
	"github.com/coordd/coordd/internal/service/handler"
)

// SessionEvents is what a node retains of the events of one session.
type SessionEvents struct {
	Recent []*coorddv1.Event // the latest events, oldest first; none if all were evicted
	Last   uint64            // event_seq of the last event; 0 if the session ended and Recent is empty
	Ended  bool
}

// SessionEvents reads the events of a session from this node's replica, linearizably. The caller
// checks permissions.
func (s *Service) SessionEvents(ctx context.Context, ns string, session uint64) (SessionEvents, error) {
	var (
		found  SessionEvents
		recent ring.Buffer[machine.Event]
		index  uint64
	)
	done := make(chan error, 1)
	s.node.SubmitRead(func(_ uint64, err error) {
		if err == nil {
			v := s.sm.machine.Live()
			found.Last, found.Ended = v.LastEvent(ns, session)
			recent, index = s.sm.recentEvents, v.Index()
		}
		done <- err
	})
	select {
	case <-ctx.Done():
		return SessionEvents{}, context.Cause(ctx)
	case err := <-done:
		if err != nil {
			return SessionEvents{}, err
		}
	}
	recent.All(func(e *machine.Event) bool {
		if e.Session == session && e.Namespace == ns {
			found.Recent, found.Last = append(found.Recent, handler.EventMessage(e, index)), e.Seq
		}
		return true
	})
	return found, nil
}
