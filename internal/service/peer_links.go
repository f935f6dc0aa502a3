package service

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/health"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/node"
	"github.com/coordd/coordd/pkg/transport"
)

// CheckLinks returns an error unless this node and every running voter are connected in both
// directions. Followers need those connections only at the next election, so no other check
// notices that one is missing. A voter counts as running while the leader in st hears from it.
func (s *Service) CheckLinks(ctx context.Context, st *node.Status) error {
	if st.Leader == st.ID {
		return nil
	}
	leader, err := s.peerStatus(ctx, st.Leader)
	if err != nil {
		return fmt.Errorf("failed to request the status of leader %s: %w", st.LeaderName, err)
	}
	members := effectiveConfig(st).Members
	errs := make([]error, len(members))
	var requests sync.WaitGroup
	for i, m := range members {
		if m.ID == st.ID || m.Learner || !health.LeaderHears(leader, m.Name) {
			continue
		}
		requests.Go(func() { errs[i] = s.checkLink(ctx, &m) })
	}
	requests.Wait()
	return errors.Join(errs...)
}

func (s *Service) checkLink(ctx context.Context, m *raft.Member) error {
	peer, err := s.peerStatus(ctx, m.ID)
	if err != nil {
		return fmt.Errorf("%s is running, but this node cannot reach it at %s: %w", m.Name, m.Address, err)
	}
	if health.LacksLink(peer, s.cfg.Name) {
		link := health.LinkTo(peer, s.cfg.Name)
		return fmt.Errorf("%s is running, but cannot reach this node at %s: %s",
			m.Name, link.GetAddress(), link.GetError())
	}
	// A member without any route has a fault of its own, or uses an external NATS server.
	if routes := peer.GetNatsRoutes(); len(routes) > 0 && !s.cfg.ExternalNATS && !slices.Contains(routes, s.cfg.Name) {
		return fmt.Errorf("%s is running, but has no NATS route to this node", m.Name)
	}
	return nil
}

// peerStatus requests a member's status over the Raft transport. The status is empty if the member
// rejects the request, as release 0.1.0 does. A starting member does too, and checks the link itself.
func (s *Service) peerStatus(ctx context.Context, id raft.MemberID) (*coorddv1.NodeStatus, error) {
	status := new(coorddv1.NodeStatus)
	body, err := s.cfg.RequestPeer(ctx, id, statusRequest)
	var rejection *transport.RemoteError
	if errors.As(err, &rejection) {
		return status, nil
	}
	if err != nil {
		return nil, err
	}
	return status, proto.Unmarshal(body, status)
}
