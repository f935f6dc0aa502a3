package node

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
)

// CreateCluster writes the loaded state to a new log and a new snapshot store, and returns the
// metadata of that snapshot. first becomes the only member of a cluster with a new cluster ID, so
// members of the old cluster cannot connect. CreateCluster uses the member's ID, Name, Address and
// Metadata. Stores that contain other data cause [ErrNotEmpty], and are not changed.
//
// Like [Node.Stop], CreateCluster closes the log and the snapshot store, also after a failed write.
// Open both again for [Start], because a log reports its state only when opened.
//
// After a crash or a failed write, either the cluster is complete, or Start rejects the log until a
// retry of CreateCluster has succeeded.
func (r *Recovery) CreateCluster(
	ctx context.Context, first raft.Member, log storage.Log, snapshots storage.Snapshots,
) (raft.SnapshotMeta, error) {
	var meta raft.SnapshotMeta
	err := initializeLog(log, snapshots, voteUnfinishedRecovery, func(incarnation raft.Incarnation) (err error) {
		meta, err = r.newMeta(&first, incarnation)
		if err != nil {
			return err
		}
		return r.write(ctx, &meta, log, snapshots)
	})
	if err != nil {
		return raft.SnapshotMeta{}, err
	}
	return meta, nil
}

// newMeta returns the metadata of the new cluster's first snapshot.
func (r *Recovery) newMeta(first *raft.Member, incarnation raft.Incarnation) (raft.SnapshotMeta, error) {
	meta := r.Meta
	if r.machine == nil {
		return meta, errors.New("node: a Recovery must come from LoadBackup or LoadSurvivor")
	}
	meta.ConfigIndex = meta.Index
	meta.Config = raft.Configuration{
		Version:   r.Meta.Config.Version,
		SetVoters: 1,
		Members: []raft.Member{{
			ID:          first.ID,
			Name:        first.Name,
			Address:     first.Address,
			Metadata:    first.Metadata,
			Incarnation: incarnation,
		}},
	}
	if _, err := rand.Read(meta.Config.ClusterID[:]); err != nil {
		return meta, fmt.Errorf("failed to generate a cluster ID: %w", err)
	}
	if _, err := raft.DecodeConfiguration(meta.Config.Encode()); err != nil {
		return meta, fmt.Errorf("node: invalid first member: %w", err)
	}
	return meta, nil
}

// mayBeginCluster reports whether CreateCluster may have written a snapshot. A Durable state at the
// same index can differ from such a snapshot, because the caller may have changed the loaded state.
func mayBeginCluster(meta *raft.SnapshotMeta) bool {
	return meta.ConfigIndex == meta.Index && len(meta.Config.Members) == 1
}

// write flags the log as unfinished and saves the snapshot. One atomic batch then clears the flag
// and makes the snapshot the base of the log.
func (r *Recovery) write(
	ctx context.Context, meta *raft.SnapshotMeta, log storage.Log, snapshots storage.Snapshots,
) error {
	if snapshots == nil {
		return fmt.Errorf("%w: CreateCluster requires a snapshot store", ErrNoSnapshots)
	}
	if err := discardEarlierAttempt(snapshots, log.State().Incarnation); err != nil {
		return err
	}
	if err := log.Append(storage.Batch{HardState: raft.HardState{Vote: voteUnfinishedRecovery}}); err != nil {
		return fmt.Errorf("failed to initialize log: %w", err)
	}
	if err := r.save(ctx, meta, snapshots); err != nil {
		return fmt.Errorf("failed to write snapshot: %w", err)
	}
	err := log.Append(storage.Batch{
		HardState:     raft.HardState{Term: meta.Term + 1, Commit: meta.Index},
		TruncateAfter: meta.Index,
		Base:          new(meta.Mark()),
		ClusterID:     meta.Config.ClusterID,
	})
	if err != nil {
		return fmt.Errorf("failed to initialize log: %w", err)
	}
	return nil
}

// discardEarlierAttempt removes the snapshot of an interrupted CreateCluster, and rejects any other
// snapshot. Only CreateCluster makes an unused log's incarnation the sole member.
func discardEarlierAttempt(snapshots storage.Snapshots, incarnation raft.Incarnation) error {
	for _, info := range snapshots.List() {
		meta := &info.Meta
		if members := meta.Config.Members; len(members) != 1 || members[0].Incarnation != incarnation {
			return fmt.Errorf("%w: the snapshot store has a snapshot at index %d", ErrNotEmpty, meta.Index)
		}
		if err := snapshots.Remove(meta.Index, meta.Term); err != nil {
			return fmt.Errorf("failed to remove the snapshot of an interrupted recovery: %w", err)
		}
	}
	return nil
}

func (r *Recovery) save(ctx context.Context, meta *raft.SnapshotMeta, snapshots storage.Snapshots) error {
	view, err := r.machine.Snapshot()
	if err != nil {
		return err
	}
	defer view.Release()
	w, err := snapshots.Create(*meta)
	if err != nil {
		return err
	}
	defer w.Abort()
	if err := view.Save(cancelableWriter{ctx, w}); err != nil {
		return err
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	_, err = w.Commit()
	return err
}

type cancelableWriter struct {
	ctx context.Context
	io.Writer
}

func (w cancelableWriter) Write(p []byte) (int, error) {
	if err := w.ctx.Err(); err != nil {
		return 0, err
	}
	return w.Writer.Write(p)
}
