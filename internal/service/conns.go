package service

import (
	"fmt"
	"strings"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/service/peers"
)

// connections are the connections to the NATS server. Messages queue on each one, so
// with a single connection a flooding client would delay all other traffic, including the probes,
// and the leader would appear unreachable.
type connections [connCount]*peers.Conn

const (
	connFirst    = iota // Config.Conn: responses, keepalives and other requests about an existing session
	connInternal        // requests from nodes and operators
	connReads           // read-only requests
	connIDs
	connCommands // unbatched commands, including those that open sessions
	connBatches
	connCount
)

var connNames = [connCount]string{connInternal: "own", "reads", "ids", "commands", "batches"}

// openConns opens the connections. Without Config.Connect, they all alias the first. Connections for
// client requests discard the messages of a flooding client.
func (s *Service) openConns() error {
	s.nc.Store(s.cfg.Conn)
	for i := range s.conns {
		s.conns[i] = s.nc
	}
	for i := connInternal; i < connCount && s.cfg.Connect != nil; i++ {
		filter := s.admission.ShouldDrop
		if i == connInternal {
			filter = nil
		}
		nc, err := s.cfg.Connect(connNames[i], filter)
		if err != nil {
			s.conns.close(s.cfg.Conn)
			return fmt.Errorf("service: %w", err)
		}
		s.conns[i] = new(peers.Conn)
		s.conns[i].Store(nc)
	}
	s.internalConn = s.conns[connInternal]
	return nil
}

func (l *connections) close(except *nats.Conn) {
	for _, c := range l {
		if nc := c.Load(); nc != except {
			nc.Close()
		}
	}
}

// connOf returns the index of the connection on which a verb is subscribed.
func connOf(v *verb.Spec) int {
	switch {
	case v.ForOperators():
		return connInternal
	case v == verb.SessionOpen:
		return connCommands
	case v == verb.Batch:
		return connBatches
	case v.Session == verb.Controls:
		return connFirst
	case v.Access == verb.Read:
		return connReads
	case strings.HasPrefix(v.Name, "id."), strings.HasPrefix(v.Name, "worker."), v == verb.TSWindow:
		return connIDs
	}
	return connCommands
}
