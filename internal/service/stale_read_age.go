package service

import (
	"context"
	"math"
	"time"

	"github.com/coordd/coordd/pkg/raft/node"
)

// staleReadAge returns the age of a stale read. The time since the leader's last message is too
// low if this node lags, or if its leader has lost the quorum.
func (s *Service) staleReadAge() time.Duration {
	age, _ := s.LeaderContact()
	n, ok := s.node.(*node.Node)
	if !ok {
		return age
	}
	read, err := n.Read(context.Background(), node.Stale)
	if err != nil || read.Age == math.MaxInt64 { // the node has stopped, or has not caught up yet
		return max(age, time.Since(s.started))
	}
	return max(age, read.Age)
}
