package natsserver

import (
	"crypto/tls"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// routeUser is the user name on routes. The password is the cluster ID.
const routeUser = "coordd"

// routeAuth accepts routes only from servers of the same cluster.
type routeAuth struct {
	id           atomic.Pointer[string]
	tls          atomic.Pointer[tls.Config] // its VerifyConnection rechecks existing routes; nil without TLS
	mayBootstrap bool
	earlyRoutes  sync.Map // server ID → cluster ID, for routes accepted before SetCluster
}

func (g *routeAuth) cluster() string {
	if id := g.id.Load(); id != nil {
		return *id
	}
	return ""
}

// Check implements server.Authentication. A server that does not know its cluster ID yet accepts
// routes, so that the members that list it can reach it. A founder, which may bootstrap a different
// cluster, rejects all routes until it knows the ID. Rejected servers retry within a second.
func (g *routeAuth) Check(c server.ClientAuthentication) bool {
	cfg := g.tls.Load()
	state := c.GetTLSConnectionState()
	if cfg != nil && state != nil && cfg.VerifyConnection(*state) != nil {
		return false // the peer is no longer a member
	}
	clusterID, peerOpts := g.cluster(), c.GetOpts()
	if clusterID == "" {
		g.earlyRoutes.Store(peerOpts.Name, peerOpts.Password) // a route's name is its server ID
		return !g.mayBootstrap
	}
	return peerOpts.Username == routeUser && peerOpts.Password == clusterID
}

// SetCluster sets the cluster ID of a server with Config.Identified, which enables its routes. It
// closes any routes to servers that belong to another cluster.
func (s *Server) SetCluster(id string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.routeAuth.cluster() == id {
		return nil
	}
	s.routeAuth.id.Store(&id)
	if err := s.setRoutesLocked(s.cfg.Routes); err != nil {
		return err
	}
	var unknownPeers []string
	s.routeAuth.earlyRoutes.Range(func(server, cluster any) bool {
		if cluster != id && cluster != "" {
			unknownPeers = append(unknownPeers, server.(string))
		}
		return true
	})
	s.routeAuth.earlyRoutes.Clear()
	if len(unknownPeers) > 0 {
		s.endRoutesTo(unknownPeers, 50*time.Millisecond)
	}
	return nil
}

// endRoutesTo closes routes to other clusters that were accepted before the cluster ID was known.
// It rechecks with exponential backoff for about half a minute, because a reload reauthenticates
// only established inbound routes. A reload misses newly accepted routes. It also misses routes
// that both servers dialed, which nats-server merges into one outbound route.
func (s *Server) endRoutesTo(unknownPeers []string, after time.Duration) {
	time.AfterFunc(after, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if !s.srv.Running() || after > 15*time.Second {
			return
		}
		if s.hasRouteTo(unknownPeers) {
			all := s.cfg.Routes
			if err := errors.Join(s.setRoutesLocked(nil), s.setRoutesLocked(all)); err != nil {
				s.log.Errorf("failed to close routes to another cluster: %v", err)
			}
		}
		s.endRoutesTo(unknownPeers, 2*after)
	})
}

func (s *Server) hasRouteTo(servers []string) bool {
	rz, err := s.srv.Routez(nil)
	return err == nil && slices.ContainsFunc(rz.Routes, func(r *server.RouteInfo) bool {
		return slices.Contains(servers, r.RemoteID)
	})
}
