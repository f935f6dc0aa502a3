package service

import (
	"context"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/document"
	"github.com/coordd/coordd/internal/protocol/health"
	"github.com/coordd/coordd/internal/service/handler"
	"github.com/coordd/coordd/internal/service/peers"
	"github.com/coordd/coordd/pkg/raft"
)

// quorumCheckTimeout ends before a client with the default timeout retries. After a retry, the
// client would report the rejection as an unknown outcome.
const quorumCheckTimeout = 1300 * time.Millisecond

// quorumTestTimeout is the part of quorumCheckTimeout for the test of the disks and connections.
const quorumTestTimeout = health.MaxLinkDelay + 200*time.Millisecond

// CheckLeave returns an error if the quorum needs this member.
func (s *Service) CheckLeave(ctx context.Context) error {
	if st := s.node.Status(); st.Leader != 0 && s.cfg.RequestPeer != nil {
		ctx, cancel := context.WithTimeout(ctx, health.MaxDelay+peers.RequestTimeout)
		defer cancel()
		if _, err := s.cfg.RequestPeer(ctx, st.Leader, testWriteRequest); err != nil {
			s.cfg.Logger.Debug("failed to request a test write", "error", err) // 0.4.0 rejects the request
		}
	}
	ctx, cancel := context.WithTimeout(ctx, quorumCheckTimeout)
	defer cancel()
	return s.awaitQuorum(ctx, func(c *health.Cluster) error { return c.CheckLeave(s.cfg.Name) })
}

// checkRemovable rejects the removal or replacement of a voter that the quorum needs.
func (s *Service) checkRemovable(ctx context.Context, operation string, m *raft.Member) *coorddv1.Error {
	if err := s.checkChange(ctx, m, (*health.Cluster).CheckRemove); err != nil {
		return handler.Errorf(coorddv1.CodeLastVoter, "cannot %s %s: %v", operation, document.Quote(m.Name), err)
	}
	return nil
}

// checkStandby rejects a standby that would leave no healthy member that may lead.
func (s *Service) checkStandby(ctx context.Context, m *raft.Member) *coorddv1.Error {
	if err := s.checkChange(ctx, m, (*health.Cluster).CheckStandby); err != nil {
		return handler.Errorf(coorddv1.CodeLastVoter, "cannot make %s a standby: %v", document.Quote(m.Name), err)
	}
	return nil
}

// checkChange tests the other members, and applies check to a change of m.
func (s *Service) checkChange(ctx context.Context, m *raft.Member, check func(*health.Cluster, string) error) error {
	ctx, cancel := context.WithTimeout(ctx, quorumCheckTimeout)
	defer cancel()
	if r := s.leadership.Load(); r != nil && !m.Learner {
		ctx, cancel := context.WithTimeout(ctx, quorumTestTimeout)
		defer cancel()
		r.progress.testWrite(ctx, m.ID)
	}
	return s.awaitQuorum(ctx, func(c *health.Cluster) error { return check(c, m.Name) })
}

// awaitQuorum surveys the members until check passes or ctx ends, and returns the last result.
func (s *Service) awaitQuorum(ctx context.Context, check func(*health.Cluster) error) error {
	return check(s.Survey(ctx, func(c *health.Cluster) bool { return c.LeaderStatus() != nil && check(c) == nil }))
}
