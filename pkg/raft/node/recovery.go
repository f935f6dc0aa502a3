package node

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
	"github.com/coordd/coordd/pkg/raft/storage/snapstore"
)

// Recovery is the state of a lost cluster, which [LoadBackup] or [LoadSurvivor] has loaded into a
// state machine. The caller may inspect or change the state machine, and then calls
// [Recovery.CreateCluster].
type Recovery struct {
	// Meta describes the last entry in the state, and the lost cluster's configuration. The new
	// cluster inherits Meta.Config.Version.
	Meta raft.SnapshotMeta

	machine Snapshotter
}

// LoadBackup restores the output of [Node.SaveSnapshot] into machine, which must implement
// [Snapshotter]. A corrupt or truncated backup causes storage.ErrSnapshotDamaged. After any error,
// discard the machine. If backup has a Name method, as a file does, errors include that name.
func LoadBackup(ctx context.Context, backup io.Reader, machine StateMachine) (*Recovery, error) {
	r, err := newRecovery(machine)
	if err != nil {
		return nil, err
	}
	if backup == nil {
		return nil, errors.New("node: a backup is required")
	}
	name := "backup"
	if file, ok := backup.(interface{ Name() string }); ok {
		name = file.Name()
	}
	meta, data, err := snapstore.OpenStream(cancelableReader{ctx, backup}, name)
	if err != nil {
		return nil, err
	}
	if err := readInto(r.machine, data); err != nil {
		// The checksums distinguish damage from a state that the machine cannot decode.
		if _, cause := io.Copy(io.Discard, data); cause != nil {
			return nil, cause
		}
		return nil, fmt.Errorf("snapshot %s: %w", name, err)
	}
	r.Meta = meta
	return r, nil
}

// LoadSurvivor loads the state of a stopped member whose cluster has permanently lost its quorum.
// LoadSurvivor applies every entry of the freshly opened log, because an entry that appears
// uncommitted may have been committed. Entries that only other members stored are lost.
//
// machine must implement [Snapshotter], and must be empty or the member's own [Durable] state
// machine. A Durable machine then contains uncommitted entries, so never restart the old member
// with that machine. snapshots may be nil if the member had no snapshot store.
//
// LoadSurvivor neither writes to the log nor closes it. The error matches storage.ErrCompacted if
// no intact state covers the compacted entries.
func LoadSurvivor(
	ctx context.Context, log storage.Log, snapshots storage.Snapshots, machine StateMachine,
) (*Recovery, error) {
	r, err := newRecovery(machine)
	if err != nil {
		return nil, err
	}
	found, err := freshState(log)
	if err != nil {
		return nil, err
	}
	if found.Last == 0 {
		return nil, errors.New("node: nothing to recover: the log is empty")
	}
	if snapshots == nil {
		snapshots = snapstore.NewMemory()
	}
	cfg := &Config{Log: log, Snapshots: snapshots, StateMachine: machine}
	meta, err := restoreSuperseding(cfg, &found)
	if err == nil && meta == nil {
		meta, err = applyWholeLog(ctx, cfg, &found)
	}
	if err != nil {
		return nil, err
	}
	r.Meta = *meta
	return r, nil
}

func newRecovery(machine StateMachine) (*Recovery, error) {
	snapshotter, ok := machine.(Snapshotter)
	if !ok {
		return nil, fmt.Errorf("%w: state machine %T must implement Snapshotter", ErrNoSnapshots, machine)
	}
	return &Recovery{machine: snapshotter}, nil
}

// restoreSuperseding restores a snapshot that is ahead of the log or conflicts with it, and returns
// nil if none exists. A member has such a snapshot if it stopped before installing the snapshot, or
// lost the end of its log. A snapshot is committed, and so replaces the whole log (rule 8).
func restoreSuperseding(cfg *Config, found *storage.State) (*raft.SnapshotMeta, error) {
	for _, info := range cfg.Snapshots.List() {
		meta := &info.Meta
		if meta.Config.ClusterID != found.ClusterID || meta.Index <= min(found.HardState.Commit, found.Last) {
			continue
		}
		err := checkSnapshotInLog(cfg.Log, meta)
		if !errors.Is(err, errOtherLog) && !errors.Is(err, storage.ErrUnavailable) {
			return nil, err
		}
		err = restoreOne(cfg, &info)
		if err == nil {
			return meta, nil
		}
		if !errors.Is(err, storage.ErrSnapshotDamaged) {
			return nil, fmt.Errorf("failed to restore the snapshot at index %d: %w", meta.Index, err)
		}
	}
	return nil, nil
}

// applyWholeLog restores the state as Start does, and then applies all remaining entries.
func applyWholeLog(ctx context.Context, cfg *Config, found *storage.State) (*raft.SnapshotMeta, error) {
	at, err := replayTo(ctx, cfg.Log, cfg.Snapshots, cfg.StateMachine, found.Last)
	if lost := (*lostStateError)(nil); errors.As(err, &lost) {
		return nil, fmt.Errorf("%w: %w", storage.ErrCompacted, err)
	}
	if err != nil {
		return nil, err
	}
	end, err := cfg.Log.Position(found.Last)
	if err != nil {
		return nil, fmt.Errorf("failed to read the position of entry %d: %w", found.Last, err)
	}
	meta := at.Meta()
	meta.Hash = end.Hash
	return &meta, nil
}

type cancelableReader struct {
	ctx context.Context
	io.Reader
}

func (r cancelableReader) Read(p []byte) (int, error) {
	if err := r.ctx.Err(); err != nil {
		return 0, err
	}
	return r.Reader.Read(p)
}
