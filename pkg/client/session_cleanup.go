package client

import (
	"context"
	"fmt"

	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/verb"
)

// cleanupSessions is the number of cleanup sessions that one client opens at a time. All clients of a
// namespace share a small reserve.
const cleanupSessions = 4

// sessionFor returns the session in which to send a request. If a quota rejects the default session
// and the request frees or keeps state, sessionFor opens a cleanup session. The caller must call done
// after the request.
func (x *sequenceSet) sessionFor(
	ctx context.Context, v *verb.Spec, req proto.Message,
) (s *Session, done func(), err error) {
	s, err = x.session(ctx)
	if codeOf(err) != coorddv1.CodeQuota || !v.CleansUp(req) {
		return s, func() {}, err
	}
	c := x.c
	select {
	case c.cleanupSlots <- struct{}{}:
	case <-ctx.Done():
		return nil, nil, fmt.Errorf("failed to open session: %w", contextError(ctx))
	}
	cfg := x.cfg
	cfg.ttl = verb.CleanupTTL
	cfg.metadata = verb.CleanupMetadata()
	s, err = c.open(ctx, cfg)
	if err != nil {
		<-c.cleanupSlots
		return nil, nil, err
	}
	return s, func() {
		if err := s.Close(ctx); err != nil {
			cfg.log.Debug("failed to close cleanup session", "session", s.id, "error", err)
		}
		<-c.cleanupSlots
	}, nil
}
