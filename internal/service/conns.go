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
		filter := s.clients.shouldDrop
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

// pendingKeepalives is the queue capacity for keepalives. After an outage, all sessions renew at
// the same time.
const pendingKeepalives = 64 << 10

// queueCapacity returns the number of messages of a client verb that may wait for its handler.
func queueCapacity(v *verb.Spec) int {
	if v == verb.SessionKeepalive {
		return pendingKeepalives
	}
	return pendingMessages
}

// forVerb returns the connection on which a client verb is subscribed.
func (l *connections) forVerb(v *verb.Spec) *peers.Conn {
	switch {
	case v == verb.SessionOpen:
		return l[connCommands]
	case v == verb.Batch:
		return l[connBatches]
	case v.Session == verb.Controls:
		return l[connFirst]
	case v.Access == verb.Read:
		return l[connReads]
	case strings.HasPrefix(v.Name, "id."), strings.HasPrefix(v.Name, "worker."), v == verb.TSWindow:
		return l[connIDs]
	}
	return l[connCommands]
}
