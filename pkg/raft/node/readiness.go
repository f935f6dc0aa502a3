package node

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport"
)

const (
	// notReadyLogDelay is the minimum time before a node logs that it is not ready.
	notReadyLogDelay = 10 * time.Second
	// notReadyLogInterval is the interval between later warnings.
	notReadyLogInterval = 10 * time.Minute
)

// WaitReady blocks until the Ready channel is closed. If the node stops, the error wraps Err. If
// the context ends first, the error wraps the context's error, and includes Status.NotReady and the
// transport's connection errors.
func (n *Node) WaitReady(ctx context.Context) error {
	select {
	case <-n.ready:
	case <-n.halted:
	case <-ctx.Done():
	}
	s := n.Status()
	if err := n.Err(); err != nil {
		return fmt.Errorf("node is not ready: %w", err)
	}
	if s.Ready {
		return nil
	}
	return fmt.Errorf("node is not ready: %s%s: %w", s.NotReady, n.connectionErrors(), ctx.Err())
}

// logNotReady logs the reason for as long as the node is not ready.
func (n *Node) logNotReady() {
	timer := time.NewTimer(max(notReadyLogDelay, 4*n.cfg.ElectionTimeoutMax))
	defer timer.Stop()
	for {
		select {
		case <-n.ready:
			return
		case <-n.halted:
			return
		case <-timer.C:
		}
		s := n.Status()
		loggedElsewhere := len(s.Awaited) > 0 || s.Joining != "" || len(s.RefusedBy) > 0
		if s.Ready || loggedElsewhere {
			timer.Reset(notReadyLogDelay)
			continue
		}
		n.cfg.Logger.Warn("node is not ready", "reason", s.NotReady+n.connectionErrors())
		timer.Reset(notReadyLogInterval)
	}
}

// notReadyReason returns the value of Status.NotReady. The order of the cases puts causes before
// their symptoms.
func (n *Node) notReadyReason(s *Status) string {
	self, listed := s.Active.Member(s.ID)
	switch {
	case n.Err() != nil:
		return n.Err().Error()
	case s.Removed:
		return ErrRemoved.Error()
	case s.Full:
		return "the disk is full: free space, or lower ReserveBytes in the log's options"
	case s.Stalled:
		return fmt.Sprintf("a write to the log has exceeded Config.AppendStallLimit (%v)", n.cfg.AppendStallLimit)
	case n.lacksSnapshots.Load():
		return "the leader has compacted its log, but this node cannot receive a snapshot: " +
			"set Config.Snapshots, and implement Snapshotter in Config.StateMachine"
	case !listed && s.Last == 0 && len(n.cfg.Members) > 0:
		return fmt.Sprintf("Config.Members does not include Config.ID %s, and no leader has added this member", s.ID)
	case len(s.Awaited) > 0:
		return s.FirstStart()
	case s.Leader == 0 && len(s.RefusedBy) > 0:
		return "rejected by " + strings.Join(s.RefusedBy, "; ")
	case s.Joining != "" && (s.JoinPending || !listed):
		return s.Joining
	case !listed && s.Last == 0 && !n.cfg.joins():
		return "the log is empty, and no leader has added this member: " +
			"set Config.Members to bootstrap a cluster, or Config.Join to join one"
	case !listed:
		return fmt.Sprintf("no committed configuration includes member %s yet", s.ID)
	case s.Leader == 0:
		return "no leader is known: " + n.noLeaderReason(s)
	case !matchesIncarnation(&self, s.Incarnation):
		return "the configuration records another data directory for this member"
	case self.Learner && self.Promote:
		return "this member is a learner that the leader has not promoted yet"
	case s.Applied < s.Commit:
		return fmt.Sprintf("the state machine has applied index %d of %d", s.Applied, s.Commit)
	}
	return fmt.Sprintf("waiting for leader %s to confirm its quorum and replicate the entries after index %d",
		cmp.Or(s.LeaderName, s.Leader.String()), s.Commit)
}

func (n *Node) noLeaderReason(s *Status) string {
	voters := len(s.Active.Voters())
	mayLead := func(m raft.Member) bool { return !m.Learner && !m.Standby }
	switch {
	case n.cfg.Transport == nil && voters > 1:
		return fmt.Sprintf("the cluster has %d voters, but Config.Transport is nil", voters)
	case !slices.ContainsFunc(s.Active.Members, mayLead):
		return "every voter has Standby set"
	case s.Role == raft.Standby:
		return "this member has Standby set, and no other member has won an election"
	case s.Recovering:
		return "the log has lost acknowledged entries, so the other members must elect a leader"
	}
	return fmt.Sprintf("an election needs %d of %d voters, and starts after %v to %v",
		voters/2+1, voters, n.cfg.ElectionTimeoutMin, n.cfg.ElectionTimeoutMax)
}

// connectionErrors describes the failed peer connections, each after a semicolon. Status omits
// them, because Status must not wait for the transport's locks.
func (n *Node) connectionErrors() string {
	t, ok := n.cfg.Transport.(transport.Statistics)
	if !ok {
		return ""
	}
	var failures []string
	for id, peer := range t.Stats() {
		if !peer.Connected && peer.LastError != "" {
			failures = append(failures, fmt.Sprintf("; failed to connect to %s at address %q: %s",
				cmp.Or(peer.Name, id.String()), peer.Address, peer.LastError))
		}
	}
	slices.Sort(failures)
	return strings.Join(failures, "")
}
