package client

import (
	"context"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/pkg/client/internal/flake"
)

// leaseEarly extends a lease whose short window a burst has exhausted.
//
// The service treats an early request from the session that received the last window as a retry,
// but grants any other session the next window. leaseEarly therefore alternates between the usual
// session and a temporary one. Unlike a new lease, this keeps the worker ID, even in a full pool.
func (p *poolLessor) leaseEarly(ctx context.Context, last *flake.Window) (flake.Window, error) {
	if p.burstSession.Load() != nil {
		return p.Lease(ctx, last)
	}
	// A generator must not outlive the explicit session that created it.
	switch _, err := p.set.session(ctx); {
	case codeOf(err) == coorddv1.CodeQuota:
		return p.Lease(ctx, last) // in a new cleanup session
	case err != nil:
		return flake.Window{}, err
	}
	var next flake.Window
	s, err := p.set.c.open(ctx, p.set.cfg)
	if err == nil {
		p.burstSession.Store(s)
		next, err = p.leaseIn(ctx, s, last, 0)
	}
	if err == nil || ctx.Err() != nil {
		return next, err
	}
	// The usual session may still work, for example at the session quota.
	p.set.cfg.log.Debug("failed to extend worker lease early", "pool", p.pool, "error", err)
	return p.Lease(ctx, last)
}

// closeBurstSession closes the temporary session, if any, in the background. If the client is
// closing, Client.Close closes that session.
func (p *poolLessor) closeBurstSession() {
	s := p.burstSession.Swap(nil)
	if s == nil {
		return
	}
	s.c.background(s.ttl, func(ctx context.Context) {
		if err := s.Close(ctx); err != nil {
			s.cfg.log.Debug("failed to close temporary session", "session", s.id, "error", err)
		}
	})
}
