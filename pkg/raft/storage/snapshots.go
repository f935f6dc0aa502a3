package storage

import (
	"errors"
	"io"

	"github.com/coordd/coordd/pkg/raft"
)

// Snapshots stores a member's snapshots. A snapshot is an immutable file with a SnapshotMeta
// header, the state machine's data in checksummed blocks, and a trailer with the block and byte
// counts. A snapshot is listed only once it is complete, verified and durable: the file is written
// under a temporary name, synced and renamed, and then the directory is synced. All methods are
// safe for concurrent use.
type Snapshots interface {
	// List returns the complete snapshots, highest index first.
	List() []SnapshotInfo
	// Create starts a local snapshot, which is not listed until Commit.
	Create(raft.SnapshotMeta) (SnapshotWriter, error)
	// Open opens a listed snapshot. The reader remains valid after Remove.
	Open(index, term uint64) (SnapshotReader, error)
	// Receive starts or resumes receiving another member's snapshot of size bytes. An interrupted
	// transfer with the same meta and size resumes after its last verified block. Any other partial
	// transfer is discarded.
	Receive(meta raft.SnapshotMeta, size int64) (SnapshotReceiver, error)
	// SetAside removes a corrupt snapshot from the list. Opening the snapshot then fails with the
	// error cause. The snapshot may be the only copy of its entries, so the file is kept for repair
	// until a complete snapshot with the same or a higher index exists. A reopened store may list
	// the snapshot again. SetAside ignores snapshots that are not listed.
	SetAside(index, term uint64, cause error) error
	// Remove deletes a snapshot. It returns nil if the snapshot does not exist.
	Remove(index, term uint64) error
	// Close stops all writes and transfers in progress. It does not wait for readers.
	Close() error
}

// SnapshotInfo describes a stored snapshot.
type SnapshotInfo struct {
	Meta raft.SnapshotMeta
	Size int64 // file size in bytes
}

// SnapshotWriter writes the state machine's data to a new snapshot.
type SnapshotWriter interface {
	io.Writer
	// Commit completes the snapshot and makes it durable.
	Commit() (SnapshotInfo, error)
	// Abort discards the snapshot. It is a no-op after Commit.
	Abort()
}

// SnapshotReader reads a snapshot. Read returns the state machine's data and verifies each block
// before returning any of its bytes. It returns ErrSnapshotDamaged for a corrupt file, and io.EOF
// only after verifying the whole file. ReadAt returns the raw file bytes for transfer to another
// member, which verifies them.
type SnapshotReader interface {
	io.Reader
	io.ReaderAt
	io.Closer
	Info() SnapshotInfo
}

// SnapshotReceiver assembles a snapshot from the raw bytes sent by another member.
type SnapshotReceiver interface {
	// Offset returns the number of raw bytes received, which is where the next Write starts.
	Offset() int64
	// Write appends raw bytes and verifies the header and each block as soon as it is complete.
	// After ErrSnapshotDamaged, the received data is discarded and the transfer must restart.
	io.Writer
	// Commit verifies the trailer, makes the snapshot durable and adds it to the snapshot list.
	Commit() (SnapshotInfo, error)
	// Close keeps the received data so that a later Receive can resume.
	Close() error
	// Abort discards the received data.
	Abort()
}

// Errors returned by snapshot stores.
var (
	// ErrSnapshotDamaged indicates a corrupt snapshot.
	ErrSnapshotDamaged = errors.New("storage: corrupt snapshot")
	// ErrNoSnapshot indicates that the snapshot does not exist.
	ErrNoSnapshot = errors.New("storage: snapshot not found")
	// ErrSnapshotVersion indicates an unsupported snapshot format version.
	ErrSnapshotVersion = errors.New("storage: unsupported snapshot version")
)
