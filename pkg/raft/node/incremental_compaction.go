package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
)

// completeIncremental checks the requirements of CompactionIncremental and sets its default policy.
func (c *Config) completeIncremental() error {
	if c.Compaction != CompactionIncremental {
		return nil
	}
	if _, ok := c.StateMachine.(Checkpointer); !ok {
		return fmt.Errorf("node: Config.Compaction is incremental, but Config.StateMachine (%T) does not implement "+
			"node.Checkpointer", c.StateMachine)
	}
	if c.Snapshots == nil {
		return errors.New("node: Config.Snapshots is required if Config.Compaction is incremental")
	}
	if c.CompactionPolicy == nil {
		c.CompactionPolicy = LogSize{Bytes: 4 << 20, Entries: 4096}
	}
	return nil
}

// checkpointIfDue starts a compaction step if the policy requires one. The backoff after a full
// disk does not apply, because a step frees space.
func (a *applier) checkpointIfDue() {
	t := &a.capturer
	stats := LogStats{Entries: a.at.Index - t.checkpointIndex, Bytes: t.bytesSinceCheckpoint}
	if a.applyFailed || t.snaps.saving.Load() || !t.policy.Due(stats) {
		return
	}
	t.snaps.saving.Store(true)
	a.checkpoint(func(error) { t.snaps.saving.Store(false) })
}

// checkpoint saves a checkpoint, and passes the latest durable one to the snapshotter.
func (a *applier) checkpoint(done func(error)) {
	if a.applyFailed {
		done(ErrStopped)
		return
	}
	synced, err := a.saveCheckpoint()
	switch {
	case errors.Is(err, errSuperseded), errors.Is(err, errInterrupted):
		done(err)
	case err != nil:
		a.applyFailed = true
		a.fail(fmt.Errorf("failed to save a checkpoint at index %d: %w", a.at.Index, err))
		done(ErrStopped)
	case !a.capturer.snaps.queue.push(capturedView{checkpoint: synced, done: done}):
		done(errInterrupted)
	}
}

// saveCheckpoint passes the current position to the state machine. The result is the checkpoint
// that the state machine reports as durable, which may be an earlier one or nil.
func (a *applier) saveCheckpoint() (*raft.SnapshotMeta, error) {
	if a.at.Index == 0 {
		return nil, nil
	}
	meta := a.at.Meta()
	mark, err := a.capturer.waitDurable(meta.Index, meta.Term)
	if errors.Is(err, storage.ErrCompacted) {
		return nil, errSuperseded
	}
	if err != nil {
		return nil, err
	}
	meta.Hash = mark.Hash
	machine := a.machine.(Checkpointer)
	if err := machine.SaveCheckpoint(encodeCheckpoint(&meta)); err != nil {
		return nil, err
	}
	a.capturer.checkpointIndex = meta.Index
	a.capturer.bytesSinceCheckpoint = 0
	synced, err := syncedCheckpoint(machine)
	if synced != nil && synced.Index > meta.Index { // from before a restart or a Restore
		return nil, nil
	}
	return synced, err
}

// compactToCheckpoint removes the entries that a durable checkpoint covers, except for the tail.
func (s *snapshotter) compactToCheckpoint(checkpoint *raft.SnapshotMeta) error {
	target := s.compactionIndex(checkpoint.Index)
	if snapshot := s.newest.Load(); snapshot != nil {
		if target <= snapshot.Meta.Index || s.inUse(snapshot, target) {
			return s.compactTo(min(target, snapshot.Meta.Index))
		}
		s.newest.CompareAndSwap(snapshot, nil) // the log will no longer continue from the snapshot
	}
	// The core treats the checkpoint as a snapshot. The sender creates the file on demand.
	if err := s.inLoop(func(now time.Duration) { s.n.loop.core.SetSnapshot(*checkpoint, now) }); err != nil {
		return err
	}
	return s.compactTo(target)
}

// inUse reports whether compaction must stop at the snapshot instead of continuing to target. For a
// follower that is catching up, the log may grow to the size of the snapshot. A fixed limit would
// restart the transfer of a large state forever.
func (s *snapshotter) inUse(snapshot *storage.SnapshotInfo, target uint64) bool {
	if s.opening.Load() > 0 {
		return true
	}
	needed, responsive := s.n.neededFrom()
	return responsive && needed < target && s.sizes.bytesAfter(snapshot.Meta.Index) < snapshot.Size
}

// open opens the snapshot to send. If only a checkpoint covers the compacted entries, open takes a
// snapshot first.
func (o *snapshotSender) open(ctx context.Context) (storage.SnapshotReader, error) {
	if _, ok := o.n.cfg.StateMachine.(Checkpointer); !ok {
		return o.n.openNewest()
	}
	select {
	case o.opening <- struct{}{}:
		defer func() { <-o.opening }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	r, err := o.n.openNewest()
	if !errors.Is(err, storage.ErrNoSnapshot) {
		return r, err
	}
	if o.n.snaps.backingOff() {
		return nil, storage.ErrNoSpace
	}
	return o.n.openCurrent(ctx)
}
