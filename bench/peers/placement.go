package main

import (
	"context"
	"fmt"
	"time"
)

const (
	// probeRequests exceeds the number of responses after which the Go client counts as busy.
	probeRequests = 250
	// probeTime exceeds the random delay after which a busy Go client moves to the leader.
	probeTime = 2 * time.Second
)

// leaderDialer is a System whose clients can start at a given node.
type leaderDialer interface {
	// newClientAt returns a client that connects to the given node first.
	newClientAt(ctx context.Context, node int) (Client, error)
}

// maxHoldDialer is a System with the feature hasHTTP.
type maxHoldDialer interface {
	// newMaxHoldClient returns a client of the given node whose locks have a maximum hold time.
	newMaxHoldClient(ctx context.Context, node int) (Client, error)
}

// clientAtLeader returns a client of the current leader.
func clientAtLeader(ctx context.Context, s interface {
	System
	leaderDialer
}) (Client, error) {
	leader, err := s.Leader(ctx)
	if err == nil && leader < 0 {
		err = errNoLeader
	}
	if err != nil {
		return nil, err
	}
	return s.newClientAt(ctx, leader)
}

// dialer returns a function that connects the client with a given number.
func (w *worker) dialer(ctx context.Context, c cell) (func(i int) (Client, error), error) {
	if c.Workload == "maxhold" {
		return func(i int) (Client, error) { return w.sys.(maxHoldDialer).newMaxHoldClient(ctx, i%3) }, nil
	}
	d, ok := w.sys.(leaderDialer)
	if !ok || !w.StartAtLeader {
		return func(int) (Client, error) { return w.sys.NewClient(ctx) }, nil
	}
	leader, err := waitLeader(ctx, w.sys)
	if err != nil {
		return nil, err
	}
	if w.staysAtFollower {
		// Users' clients select a random node. A rotation gives the same shares without the noise:
		// a single client is at the leader in every third round.
		return func(i int) (Client, error) { return d.newClientAt(ctx, (leader+w.Round+i)%3) }, nil
	}
	return func(int) (Client, error) { return d.newClientAt(ctx, leader) }, nil
}

// followsLeader reports whether a busy Go client moves from a follower to the leader. Up to release
// 0.3.0, the client of a user without `status: true` does not.
func (s *coorddSys) followsLeader(ctx context.Context) (bool, error) {
	leader, err := waitLeader(ctx, s)
	if err != nil {
		return false, err
	}
	c, err := s.dial(ctx, (leader+1)%3, busyTTL)
	if err != nil {
		return false, err
	}
	defer c.Close()
	var end time.Time
	for i := 0; i < probeRequests || time.Now().Before(end); i++ {
		if err := c.Put(ctx, "probe", nil); err != nil {
			return false, fmt.Errorf("failed to check whether clients follow the leader: %w", err)
		}
		if c.(*coorddClient).nc.ConnectedAddr() == s.addr(coorddNATSPort+leader) {
			return true, nil
		}
		if i < probeRequests {
			end = time.Now().Add(probeTime)
		}
	}
	return false, nil
}
