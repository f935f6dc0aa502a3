package node

import (
	"io"

	"github.com/coordd/coordd/pkg/raft"
)

// StateMachine is the replicated application state. Implement [Snapshotter] as well to enable log
// compaction, and [Durable] if the state machine persists its own state. All methods are called by
// one goroutine at a time. A panic in any method stops the node, but not the process.
type StateMachine interface {
	// Apply applies one committed entry. It is called on the applier goroutine, in log order, for
	// entries of all kinds, including no-ops and configurations. The result is returned to the
	// proposer, if the proposal is still pending on this node. An error stops the node with that
	// error as the cause.
	Apply(e raft.Entry) (result any, err error)
}

// Snapshotter is implemented by state machines that support snapshots. Without it, the log is never
// compacted, and a member that has lost its log cannot be recovered from a snapshot.
type Snapshotter interface {
	// Snapshot returns a view of the state after the last applied entry. It runs on the applier
	// goroutine between entries and blocks the applier, so its run time must not depend on the size
	// of the state. An error stops the node.
	Snapshot() (SnapshotView, error)
	// Restore replaces the whole state with data written by SnapshotView.Save. The data has been
	// verified, and r returns io.EOF at its end. Restore is called before the first entry is
	// applied or between two entries. An error stops the node.
	Restore(r io.Reader) error
}

// SnapshotView is an immutable point-in-time view of the state. Later calls to Apply must not
// affect it.
type SnapshotView interface {
	// Save writes the state to w. It may be called on any of the node's goroutines. The same state
	// should produce the same bytes; otherwise a transfer restarts when the leader changes.
	Save(w io.Writer) error
	// Release is called once when the view is no longer needed, whether or not it was saved.
	Release()
}

// Durable is implemented by state machines that persist their own state across restarts. An entry
// is applied to such a state machine only after it is durable in the local log, so the state is
// never ahead of the log.
type Durable interface {
	// LastApplied returns the index of the last entry or snapshot that the state includes, or 0 if
	// the state is empty. It is called once, at startup. Later entries are replayed. No-ops and
	// configurations need not advance the index, but every command must.
	LastApplied() (index uint64)
}

// Checkpointer is implemented by Durable state machines that support [CompactionIncremental]. A
// checkpoint is a small opaque record of a log position and of the configuration at that position.
// The node removes the entries up to a durable checkpoint without taking a snapshot, so the state
// machine's storage becomes the member's only copy of those entries.
//
// Restore must replace the stored state atomically, and may keep or discard the checkpoint.
type Checkpointer interface {
	StateMachine
	Durable
	Snapshotter
	// SaveCheckpoint stores checkpoint with the state, replacing the previous checkpoint
	// atomically. The checkpoint must not become durable before the entries applied so far.
	// SaveCheckpoint blocks the applier, so it may return first and sync later. The state machine
	// may retain the slice. An error stops the node.
	SaveCheckpoint(checkpoint []byte) error
	// SyncedCheckpoint returns the latest checkpoint that would survive a power failure, or nil if
	// none exists. The node calls it at startup and after SaveCheckpoint. An error stops the node.
	SyncedCheckpoint() ([]byte, error)
}

// ConsensusOnly is a state machine without state, for clusters that need only leader election,
// membership and events. Its snapshots are empty, so the log stays short.
type ConsensusOnly struct{}

var (
	_ StateMachine = ConsensusOnly{}
	_ Snapshotter  = ConsensusOnly{}
)

// Apply does nothing.
func (ConsensusOnly) Apply(raft.Entry) (any, error) { return nil, nil }

// Snapshot returns an empty view.
func (ConsensusOnly) Snapshot() (SnapshotView, error) { return emptyView{}, nil }

// Restore does nothing, because the snapshots are empty.
func (ConsensusOnly) Restore(io.Reader) error { return nil }

type emptyView struct{}

func (emptyView) Save(io.Writer) error { return nil }

func (emptyView) Release() {}
