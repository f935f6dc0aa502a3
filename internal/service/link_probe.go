package service

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/health"
	"github.com/coordd/coordd/pkg/raft"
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
func (s *Service) probeLinks(ctx context.Context) {
	own, st := s.basicStatus(), s.node.Status()
	var probes []*linkProbe
	for _, m := range effectiveConfig(&st).Members {
		if m.ID != st.ID && !m.Learner && !health.LacksLink(own, m.Name) {
			probes = append(probes, s.startLinkProbe(m))
		}
	}
	ctx, cancel := context.WithTimeout(ctx, health.MaxLinkDelay)
	defer cancel()
	for _, p := range probes {
		select {
		case <-p.done:
		case <-ctx.Done():
		}
	}
}

func (s *Service) startLinkProbe(m raft.Member) *linkProbe {
	links := &s.linkProbes
	links.mu.Lock()
	defer links.mu.Unlock()
	if p := links.pending[m.Name]; p != nil {
		return p
	}
	p := &linkProbe{sent: time.Now(), done: make(chan struct{})}
	if links.pending == nil {
		links.pending = make(map[string]*linkProbe)
	}
	links.pending[m.Name] = p
	go func() { // ends with s.ctx; peer requests also arrive after Stop, so s.wg cannot track it
		defer close(p.done)
		ctx, cancel := context.WithTimeout(s.ctx, linkProbeLifetime)
		defer cancel()
		_, err := s.cfg.RequestPeer(ctx, m.ID, versionRequest)
		if _, rejected := errors.AsType[*transport.RemoteError](err); err != nil && !rejected {
			s.cfg.Logger.Debug("failed to probe a connection", "member", m.Name, "error", err)
		}
		links.mu.Lock()
		defer links.mu.Unlock()
		delete(links.pending, m.Name)
	}()
	return p
}

// markSilentLinks corrects the connections and routes that are open, but carry no response.
func (s *Service) markSilentLinks(st *coorddv1.NodeStatus) {
	st.NatsRoutes = slices.DeleteFunc(st.NatsRoutes, s.prober.isSilent)
	links := &s.linkProbes
	links.mu.Lock()
	defer links.mu.Unlock()
	for _, l := range st.Links {
		if p := links.pending[l.Name]; l.Connected && p != nil && time.Since(p.sent) >= health.MaxLinkDelay {
			l.Connected = false
			l.Error = "no response for " + time.Since(p.sent).Round(100*time.Millisecond).String()
		}
	}
}

// requestLinkProbes makes each voter in contact run probeLinks.
func (s *Service) requestLinkProbes(ctx context.Context, except raft.MemberID) {
	if s.cfg.RequestPeer == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, health.MaxLinkDelay+peerRequestTimeout)
	defer cancel()
	var requests sync.WaitGroup
	for _, p := range s.node.Status().Peers {
		if p.ID == except || p.Role == raft.Learner || !s.inContact(&p) {
			continue
		}
		requests.Go(func() {
			if _, err := s.cfg.RequestPeer(ctx, p.ID, probeLinksRequest); err != nil { // 0.4.0 rejects the request
				s.cfg.Logger.Debug("failed to request a probe of the connections", "member", p.Name, "error", err)
			}
		})
	}
	requests.Wait()
}
