package service

import (
	"fmt"
	"strings"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/protocol/verb"
)

// connections are the additional connections to the NATS server. Messages queue on each one, so
// with a single connection a flooding client would delay all other traffic, including the probes,
// and the leader would appear unreachable.
type connections [connCount]*nats.Conn

const (
	connInternal = iota // requests from nodes and operators
	connReads           // read-only requests
	connIDs
	// Connection for unbatched commands, including those that open sessions. Keepalives and other
	// requests about an existing session use the first connection.
	connCommands
	connBatches
	connCount
)

var connNames = [connCount]string{"own", "reads", "ids", "commands", "batches"}

// open opens the connections. If connect is nil, they all alias first. Connections for client
// requests discard a message if shouldDrop returns true.
func (l *connections) open(
	first *nats.Conn, connect func(purpose string, shouldDrop func([]byte) bool) (*nats.Conn, error),
	shouldDrop func([]byte) bool,
) error {
	for i := range l {
		l[i] = first
	}
	if connect == nil {
		return nil
	}
	for i := range l {
		filter := shouldDrop
		if i == connInternal {
			filter = nil
		}
		nc, err := connect(connNames[i], filter)
		if err != nil {
			l.close(first)
			return fmt.Errorf("service: %w", err)
		}
		l[i] = nc
	}
	return nil
}

func (l *connections) close(first *nats.Conn) {
	for _, nc := range l {
		if nc != first {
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
func (l *connections) forVerb(first *nats.Conn, v *verb.Spec) *nats.Conn {
	switch {
	case v == verb.SessionOpen:
		return l[connCommands]
	case v == verb.Batch:
		return l[connBatches]
	case v.Session == verb.Controls:
		return first
	case v.Access == verb.Read:
		return l[connReads]
	case strings.HasPrefix(v.Name, "id."), strings.HasPrefix(v.Name, "worker."), v == verb.TSWindow:
		return l[connIDs]
	}
	return l[connCommands]
}
