package node

import (
	"errors"
	"fmt"

	"github.com/coordd/coordd/pkg/raft"
)

// Errors returned by a node, in addition to those of package raft.
var (
	// ErrStopped is returned when the node has stopped or is stopping. The request had no effect.
	ErrStopped = errors.New("node: stopped")
	// ErrTransferFailed is returned when the target of a leader transfer did not become leader
	// before the timeout.
	ErrTransferFailed = errors.New("node: leadership transfer failed")
	// ErrDiskStalled is the cause of a step-down after an append exceeded the stall limit.
	ErrDiskStalled = errors.New("node: disk stalled")
	// ErrDiskFull is the cause of a step-down after an append waited too long for disk space.
	ErrDiskFull = errors.New("node: disk is full")
	// ErrNoSnapshots is returned when the state machine does not support snapshots or the node has
	// no snapshot store.
	ErrNoSnapshots = errors.New("node: snapshots are not enabled")
	// ErrNotCaughtUp is returned when a new member did not catch up with the log within the allowed
	// rounds. The member remains a learner and can be promoted later.
	ErrNotCaughtUp = errors.New("node: member did not catch up and remains a learner")
	// ErrOtherCluster is the shutdown cause, or the error of Start, when the only member of a
	// cluster was meant to be part of another cluster. That cluster either runs at an address in
	// Config.Join or Config.Members, or has a member with this node's name and address. Of two
	// single-member clusters, only the younger stops. A log that starts at a snapshot may come from
	// a recovery, so its node only logs a warning. So does a node that finds the cluster at those
	// addresses through a transport that neither is nor wraps one of this module's.
	ErrOtherCluster = errors.New("node: another cluster has a member with this name and address")
	// ErrRemoved is returned when this member has been removed from the cluster. The node can
	// rejoin only as a new member, with an empty data directory.
	ErrRemoved = errors.New("node: this member was removed from the cluster")
)

// NotLeaderError is returned when this member is not the leader. The request had no effect.
// NotLeaderError unwraps to raft.ErrNotLeader.
type NotLeaderError struct {
	Leader     raft.MemberID // 0 if unknown
	LeaderName string        // empty if unknown
}

// Error returns a message that includes the leader, if known.
func (e *NotLeaderError) Error() string {
	if e.Leader == 0 {
		return "not the leader; no leader is known"
	}
	if e.LeaderName == "" {
		return fmt.Sprintf("not the leader; the leader is %s", e.Leader)
	}
	return fmt.Sprintf("not the leader; the leader is %s (%s)", e.LeaderName, e.Leader)
}

// Unwrap returns raft.ErrNotLeader.
func (e *NotLeaderError) Unwrap() error { return raft.ErrNotLeader }

// errAbandoned is returned for proposals that may already have been appended when the node stopped.
// It does not wrap ErrStopped, which would imply that they had no effect.
var errAbandoned = fmt.Errorf("node stopped: %w", raft.ErrLeadershipLost)

// errTransferring is returned for proposals during a leader transfer. The proposal had no effect
// and can be retried shortly.
var errTransferring = fmt.Errorf("%w: %w", raft.ErrBusy, raft.ErrTransferring)
