package storage

import (
	"errors"

	"github.com/coordd/coordd/pkg/raft"
)

// State is the state of a log when it was opened.
type State struct {
	HardState raft.HardState
	// Base is the position before First: the last entry replaced by a snapshot, or zero.
	Base     raft.Mark
	First    uint64 // index of the first entry, Base.Last + 1
	Last     uint64
	LastTerm uint64
	// Runs lists the terms of all entries between First and Last, in order.
	Runs []raft.TermRun
	// Config is the last EntryConfig entry in the log, and ConfigPrev is the previous one. Either
	// may be nil.
	Config, ConfigPrev *raft.Entry
	// Recovering is the mark that the log must reach before the member may trust its log again. It
	// is nil unless acknowledged entries were lost.
	Recovering *raft.Mark

	Incarnation raft.Incarnation
	ClusterID   raft.ClusterID // zero until a configuration with a cluster ID is stored

	// MaxEntryBytes is the largest raft.Entry.Size that Append accepts, or 0 if there is no limit.
	MaxEntryBytes int
}

// Batch is one atomic, durable write.
type Batch struct {
	HardState     raft.HardState
	TruncateAfter uint64 // last index to keep; Entries start after it
	Entries       []raft.Entry
	// Base is set if a snapshot replaces the whole log. TruncateAfter must then equal Base.Last,
	// and the snapshot must already be durable. A snapshot contains only committed entries, so a
	// lower HardState.Commit is raised to Base.Last, and a Base below the stored commit index
	// causes ErrBadBatch.
	Base *raft.Mark
	// ClusterID is the cluster ID in the snapshot's configuration. It is used only if Base is set.
	ClusterID raft.ClusterID
}

// Log stores a member's hard state and entries. Only one goroutine may call Append. Entries, State
// and Mark may be called concurrently with it.
type Log interface {
	// State returns the state of the log when it was opened.
	State() State
	// Append writes a batch and returns once it is durable. ErrNoSpace, ErrTooLarge and ErrBadBatch
	// leave the log unchanged. Any other error is fatal and the process must exit, because a failed
	// sync is never retried.
	Append(Batch) error
	// Entries returns the entries in [lo, hi), limited to maxBytes but always including the first.
	// It returns ErrCompacted if lo is below the first index, and ErrUnavailable if lo is above the
	// last.
	Entries(lo, hi uint64, maxBytes int) ([]raft.Entry, error)
	// Position returns the mark (term, index and chain hash) of the entry at index, for use in a
	// snapshot header. It returns ErrCompacted if index is below the base, and ErrUnavailable if
	// index is above the last index.
	Position(index uint64) (raft.Mark, error)
	// Compact removes the entries up to index, and makes index the new base. A durable snapshot or
	// the state machine's own storage must cover those entries.
	//
	// Compact returns once the base is durable; disk space is reclaimed later. An index that is
	// already compacted is not an error. Compact returns ErrBadBatch for an index above the
	// stored commit index and for the last entry, which must be kept. Any other error except
	// ErrNoSpace is fatal. One goroutine at a time may call Compact, concurrently with Append and
	// Entries.
	Compact(index uint64) error
	// Mark returns the latest durable mark (log position) and its slot number, to be reported to
	// peers. Slot numbers only increase. Slot 0 means that the log has no mark.
	Mark() (slot uint64, mark raft.Mark)
	// Close persists any deferred state and releases the directory. It is idempotent.
	Close() error
}

// Witness is implemented by logs that can detect data loss from a peer's report. Witnessed receives
// the highest slot number that a peer has seen from this member, and the corresponding mark. It
// reports whether the log is missing acknowledged entries. If so, the log persists the mark so that
// recovery continues after a restart.
type Witness interface {
	Witnessed(slot uint64, mark raft.Mark) (recovering bool, err error)
}

// Sizer is implemented by logs that track their size for compaction policies. Bytes returns the
// total Entry.Size of the stored entries. It is cheap and safe for concurrent use.
type Sizer interface {
	Bytes() int64
}

// Observer receives a log's metrics. Its methods are called on the appending goroutine and must not
// block.
type Observer interface {
	// LogSync reports the duration, size and entry count of each durable write.
	LogSync(seconds float64, bytes, entries int)
	// DBSize periodically reports the log's disk usage in bytes.
	DBSize(bytes int64)
	// Recovering reports whether the log is missing acknowledged entries. It is called at open and
	// on each change.
	Recovering(bool)
}

// Errors returned by logs.
var (
	// ErrCompacted indicates an index that was removed by compaction.
	ErrCompacted = errors.New("storage: entries compacted")
	// ErrUnavailable indicates an index beyond the end of the log, or an empty range.
	ErrUnavailable = errors.New("storage: entries unavailable")
	// ErrClosed indicates that the log or snapshot store is closed.
	ErrClosed = errors.New("storage: log closed")
	// ErrNoSpace indicates that a write would use the reserved disk space.
	ErrNoSpace = errors.New("storage: not enough disk space")
	// ErrTooLarge indicates an entry that exceeds the log's size limit.
	ErrTooLarge = errors.New("storage: batch too large")
	// ErrBadBatch indicates a batch or compaction that violates the log's invariants.
	ErrBadBatch = errors.New("storage: invalid batch")
)
