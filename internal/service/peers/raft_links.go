package peers

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/health"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/node"
	"github.com/coordd/coordd/pkg/transport"
)

// linkProbeLifetime outlasts the time in which the transport detects a silent connection.
const linkProbeLifetime = 2 * time.Minute

// linkProbes tests this node's Raft connections on request. Followers exchange nothing while a
// leader exists, so the transport needs ten election timeouts to notice a silent connection.
type linkProbes struct {
	mu      sync.Mutex
	pending map[string]*linkProbe // by member name
}

type linkProbe struct {
	sent time.Time
	done chan struct{}
}

// probeLinks sends a request on each connection to a voter, and waits up to health.MaxLinkDelay. A
// request that is still pending then marks its connection as down, until the response arrives.
func (m *Monitor) probeLinks(ctx context.Context) {
	own, st := m.cfg.Status(), m.cfg.Node.Status()
	ctx, cancel := context.WithTimeout(ctx, health.MaxLinkDelay)
	defer cancel()
	Parallel(EffectiveConfig(&st).Members, func(_ int, member raft.Member) {
		if member.ID != st.ID && !member.Learner && !health.LacksLink(own, member.Name) {
			select {
			case <-m.startLinkProbe(member).done:
			case <-ctx.Done():
			}
		}
	})
}

func (m *Monitor) startLinkProbe(member raft.Member) *linkProbe {
	links := &m.linkProbes
	links.mu.Lock()
	defer links.mu.Unlock()
	if p := links.pending[member.Name]; p != nil {
		return p
	}
	p := &linkProbe{sent: time.Now(), done: make(chan struct{})}
	links.pending[member.Name] = p
	go func() { // ends with m.ctx; peer requests also arrive after Stop, so no WaitGroup can track it
		defer close(p.done)
		ctx, cancel := context.WithTimeout(m.ctx, linkProbeLifetime)
		defer cancel()
		_, err := m.cfg.RequestPeer(ctx, member.ID, VersionRequest)
		if _, rejected := errors.AsType[*transport.RemoteError](err); err != nil && !rejected {
			m.cfg.Logger.Debug("failed to probe a connection", "member", member.Name, "error", err)
		}
		links.mu.Lock()
		defer links.mu.Unlock()
		delete(links.pending, member.Name)
	}()
	return p
}

// MarkSilentLinks corrects the connections and routes that are open, but carry no response.
func (m *Monitor) MarkSilentLinks(st *coorddv1.NodeStatus) {
	st.NatsRoutes = slices.DeleteFunc(st.NatsRoutes, m.isSilent)
	links := &m.linkProbes
	links.mu.Lock()
	defer links.mu.Unlock()
	for _, l := range st.Links {
		if p := links.pending[l.Name]; l.Connected && p != nil && time.Since(p.sent) >= health.MaxLinkDelay {
			l.Connected = false
			l.Error = "no response for " + time.Since(p.sent).Round(100*time.Millisecond).String()
		}
	}
}

// RequestLinkProbes makes each selected voter test its Raft connections, and waits for the tests.
func (m *Monitor) RequestLinkProbes(ctx context.Context, selected func(*node.PeerStatus) bool) {
	ctx, cancel := context.WithTimeout(ctx, health.MaxLinkDelay+RequestTimeout)
	defer cancel()
	Parallel(m.cfg.Node.Status().Peers, func(_ int, p node.PeerStatus) {
		if p.Role == raft.Learner || !selected(&p) {
			return
		}
		if _, err := m.cfg.RequestPeer(ctx, p.ID, probeLinksRequest); err != nil { // 0.4.0 rejects the request
			m.cfg.Logger.Debug("failed to request a probe of the connections", "member", p.Name, "error", err)
		}
	})
}

// CheckLinks returns an error unless this node and every running voter are connected in both
// directions. Followers need those connections only at the next election, so no other check
// notices that one is missing. A voter counts as running while the leader in st hears from it.
func (m *Monitor) CheckLinks(ctx context.Context, st *node.Status) error {
	if st.Leader == st.ID {
		return nil
	}
	leader, err := m.peerStatus(ctx, st.Leader)
	if err != nil {
		return fmt.Errorf("failed to request the status of leader %s: %w", st.LeaderName, err)
	}
	members := EffectiveConfig(st).Members
	errs := make([]error, len(members))
	Parallel(members, func(i int, member raft.Member) {
		if member.ID != st.ID && !member.Learner && health.LeaderHears(leader, member.Name) {
			errs[i] = m.checkLink(ctx, &member)
		}
	})
	return errors.Join(errs...)
}

func (m *Monitor) checkLink(ctx context.Context, member *raft.Member) error {
	peer, err := m.peerStatus(ctx, member.ID)
	if err != nil {
		return fmt.Errorf("%s is running, but this node cannot reach it at %s: %w", member.Name, member.Address, err)
	}
	if health.LacksLink(peer, m.cfg.Name) {
		link := health.LinkTo(peer, m.cfg.Name)
		return fmt.Errorf("%s is running, but cannot reach this node at %s: %s",
			member.Name, link.GetAddress(), link.GetError())
	}
	// A member without any route has a fault of its own, or uses an external NATS server.
	if routes := peer.GetNatsRoutes(); len(routes) > 0 && !m.cfg.ExternalNATS && !slices.Contains(routes, m.cfg.Name) {
		return fmt.Errorf("%s is running, but has no NATS route to this node", member.Name)
	}
	return nil
}

// peerStatus requests a member's status over the Raft transport. The status is empty if the member
// rejects the request, as release 0.1.0 does. A starting member does too, and checks the link
// itself.
func (m *Monitor) peerStatus(ctx context.Context, id raft.MemberID) (*coorddv1.NodeStatus, error) {
	status := new(coorddv1.NodeStatus)
	body, err := m.cfg.RequestPeer(ctx, id, StatusRequest)
	if _, rejected := errors.AsType[*transport.RemoteError](err); rejected {
		return status, nil
	}
	if err != nil {
		return nil, err
	}
	return status, proto.Unmarshal(body, status)
}
