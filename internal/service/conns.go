package service

import (
	"fmt"
	"strings"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/verb"
)

// connections are connections to the NATS server. Messages wait in line on each: with one for all, a client that sends requests without
// waiting for answers would hold up everybody's, the nodes' own among them, so that the leader were taken for unreachable.
type connections [connCount]*nats.Conn

const (
	connInternal = iota // what nodes and operators ask
	connReads           // what changes nothing
	connIDs
	connCommands // commands that are sent one by one; sessions and batches, which clients live by, stay on the first connection
	connCount
)

var connNames = [connCount]string{"own", "reads", "ids", "commands"}

// open makes them; without connect all are first. Of clients' requests those that are unwanted don't come.
func (l *connections) open(first *nats.Conn, connect func(what string, shouldDrop func([]byte) bool) (*nats.Conn, error), shouldDrop func([]byte) bool) error {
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

// forVerb returns the connection on which a verb of clients is heard.
func (l *connections) forVerb(first *nats.Conn, v *verb.Spec) *nats.Conn {
	switch {
	case v == verb.Batch, strings.HasPrefix(v.Name, "session."):
		return first
	case v.Access == verb.Read:
		return l[connReads]
	case strings.HasPrefix(v.Name, "id."), strings.HasPrefix(v.Name, "worker."), v == verb.TSWindow:
		return l[connIDs]
	}
	return l[connCommands]
}
