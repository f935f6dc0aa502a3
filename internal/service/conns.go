package service

import (
	"fmt"
	"strings"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/verb"
)

// lanes are connections to the NATS server. Messages wait in line on each: with one for all, a client that sends requests without
// waiting for answers would hold up everybody's, the nodes' own among them, so that the leader were taken for unreachable.
type lanes [laneCount]*nats.Conn

const (
	laneOwn   = iota // what nodes and operators ask
	laneReads        // what changes nothing
	laneIDs
	laneRest // commands that are sent one by one; sessions and batches, which clients live by, stay on the first connection
	laneCount
)

var laneNames = [laneCount]string{"own", "reads", "ids", "commands"}

// open makes them; without connect all are first. Of clients' requests those that are unwanted don't come.
func (l *lanes) open(first *nats.Conn, connect func(what string, unwanted func([]byte) bool) (*nats.Conn, error), unwanted func([]byte) bool) error {
	for i := range l {
		l[i] = first
	}
	if connect == nil {
		return nil
	}
	for i := range l {
		filter := unwanted
		if i == laneOwn {
			filter = nil
		}
		nc, err := connect(laneNames[i], filter)
		if err != nil {
			l.close(first)
			return fmt.Errorf("service: %w", err)
		}
		l[i] = nc
	}
	return nil
}

func (l *lanes) close(first *nats.Conn) {
	for _, nc := range l {
		if nc != first {
			nc.Close()
		}
	}
}

// of returns the connection on which a verb of clients is heard.
func (l *lanes) of(first *nats.Conn, v *verb.Spec) *nats.Conn {
	switch {
	case v == verb.Batch, strings.HasPrefix(v.Name, "session."):
		return first
	case v.Access == verb.Read:
		return l[laneReads]
	case strings.HasPrefix(v.Name, "id."), strings.HasPrefix(v.Name, "worker."), v == verb.TSWindow:
		return l[laneIDs]
	}
	return l[laneRest]
}
