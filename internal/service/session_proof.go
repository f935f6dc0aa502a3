package service

import (
	"context"

	"github.com/coordd/coordd/internal/service/handler"
	"github.com/coordd/coordd/pkg/raft"
)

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
