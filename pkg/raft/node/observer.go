package node

import "github.com/coordd/coordd/pkg/raft"

// Outcome is the outcome of a proposal, used as a metric label.
type Outcome string

// Proposal outcomes.
const (
	// OutcomeApplied means that the proposal was committed and applied.
	OutcomeApplied Outcome = "applied"
	// OutcomeNotLeader means that the proposal was rejected because this member is not the leader.
	OutcomeNotLeader Outcome = "not_leader"
	// OutcomeBusy means that the proposal was rejected with raft.ErrBusy.
	OutcomeBusy Outcome = "busy"
	// OutcomeTooLarge means that the proposal exceeded the size limit.
	OutcomeTooLarge Outcome = "too_large"
	// OutcomeLost means that leadership was lost or the node stopped, so the result is unknown.
	OutcomeLost Outcome = "leadership_lost"
	// OutcomeStopped means that the proposal was rejected because the node has stopped.
	OutcomeStopped Outcome = "stopped"
)

// Observer receives a node's events for metrics. Implementations must return quickly and be safe
// for concurrent use. The methods are called both on the node's goroutines and on goroutines that
// deliver input to the node.
type Observer interface {
	// RoleChanged is called on every change of role or term.
	RoleChanged(role raft.Role, term uint64)
	// Proposals is called when count proposals have completed with the given outcome.
	Proposals(outcome Outcome, count int)
	// Appended is called after each durable write, with its duration and size.
	Appended(seconds float64, entries, bytes int)
	// Applied is called after count more entries, up to index, have been applied.
	Applied(index uint64, count int)
	// LeaderContact is called for each message from the leader, with the time since the previous
	// one.
	LeaderContact(leader raft.MemberID, seconds float64)
	// SendFailed is called when a message to a peer could not be delivered.
	SendFailed(peer raft.MemberID)
	// RoundTrip is called with the round-trip time of a heartbeat to a peer.
	RoundTrip(peer raft.MemberID, seconds float64)
	// Dropped is called when count incoming messages were dropped because the node's queue was
	// full.
	Dropped(count int)
	// DiskStalled is called with true when an append exceeds the stall limit, and with false when a
	// later probe write succeeds.
	DiskStalled(stalled bool)
	// SnapshotSaved is called for each local snapshot, with the save duration and the file size.
	SnapshotSaved(seconds float64, bytes int64)
	// SnapshotInstalled is called when a snapshot from the leader has replaced the state, with the
	// installation time (excluding the transfer) and the file size.
	SnapshotInstalled(seconds float64, bytes int64)
	// SnapshotSent is called when a peer has accepted more bytes of a snapshot.
	SnapshotSent(peer raft.MemberID, bytes int)
	// Compacted is called after the log was compacted up to index, with the number of entries
	// removed.
	Compacted(index uint64, entries int)
	// MemberRemoved is called when this leader has removed a member that the failure detector
	// reported as failed.
	MemberRemoved(id raft.MemberID)
}

// BroadcastObserver is an optional extension of [Observer].
type BroadcastObserver interface {
	// Broadcast is called on the leader with the time from sending a heartbeat round until a quorum
	// responded. A sole voter reports nothing.
	Broadcast(seconds float64)
}

// NoObserver is a no-op Observer. Embed it to implement only some of the methods.
type NoObserver struct{}

var _ Observer = NoObserver{}

// RoleChanged does nothing.
func (NoObserver) RoleChanged(raft.Role, uint64) {}

// Proposals does nothing.
func (NoObserver) Proposals(Outcome, int) {}

// Appended does nothing.
func (NoObserver) Appended(float64, int, int) {}

// Applied does nothing.
func (NoObserver) Applied(uint64, int) {}

// LeaderContact does nothing.
func (NoObserver) LeaderContact(raft.MemberID, float64) {}

// SendFailed does nothing.
func (NoObserver) SendFailed(raft.MemberID) {}

// RoundTrip does nothing.
func (NoObserver) RoundTrip(raft.MemberID, float64) {}

// Dropped does nothing.
func (NoObserver) Dropped(int) {}

// DiskStalled does nothing.
func (NoObserver) DiskStalled(bool) {}

// SnapshotSaved does nothing.
func (NoObserver) SnapshotSaved(float64, int64) {}

// SnapshotInstalled does nothing.
func (NoObserver) SnapshotInstalled(float64, int64) {}

// SnapshotSent does nothing.
func (NoObserver) SnapshotSent(raft.MemberID, int) {}

// Compacted does nothing.
func (NoObserver) Compacted(uint64, int) {}

// MemberRemoved does nothing.
func (NoObserver) MemberRemoved(raft.MemberID) {}
