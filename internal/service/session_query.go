package service

import (
	"context"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/service/handler"
	"github.com/coordd/coordd/pkg/raft"
)

// SessionEvents holds the events of one session that a node has retained.
type SessionEvents struct {
	Recent []*coorddv1.Event // the latest events, oldest first; empty if all were evicted
	Last   uint64            // event_seq of the last event; 0 if the session ended and Recent is empty
	Ended  bool
}

// SessionEvents performs a linearizable read of a session's events from this node's replica. The
// caller must check permissions.
func (s *Service) SessionEvents(ctx context.Context, ns string, session uint64) (SessionEvents, error) {
	var (
		found  SessionEvents
		recent func(visit func(*machine.Event))
		index  uint64
	)
	err := s.afterBarrier(ctx, func() {
		v := s.sm.machine.Live()
		found.Last, found.Ended = v.LastEvent(ns, session)
		recent = s.sm.recentEvents.of(ns)
		index = v.Index()
	})
	if err != nil {
		return SessionEvents{}, err
	}
	recent(func(e *machine.Event) {
		if e.Session == session {
			found.Recent = append(found.Recent, handler.EventMessage(e, index))
			found.Last = e.Seq
		}
	})
	return found, nil
}

// CheckSession reports whether a live session of a namespace has the given ID and secret. It reads
// this node's state, and waits for a read barrier only if that state is older than the session.
func (s *Service) CheckSession(ctx context.Context, ns string, id uint64, secret []byte) (bool, error) {
	type result struct {
		live bool
		err  error
	}
	hash, done := handler.HashSecret(secret), make(chan result, 1)
	afterBarrier := func(_ uint64, err error) {
		live := false
		if err == nil {
			live, _ = s.sm.machine.Live().ProvesSession(ns, id, hash)
		}
		done <- result{live, err}
	}
	if !s.node.Inspect(func(uint64) {
		if live, future := s.sm.machine.Live().ProvesSession(ns, id, hash); future {
			s.node.SubmitRead(afterBarrier)
		} else {
			done <- result{live: live}
		}
	}) {
		return false, raft.ErrBusy
	}
	select {
	case r := <-done:
		return r.live, r.err
	case <-ctx.Done():
		return false, ctx.Err()
	}
}
