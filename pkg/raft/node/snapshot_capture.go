package node

import (
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/pipeline"
	"github.com/coordd/coordd/pkg/raft/storage"
)

// capturer holds the applier's state for taking and restoring snapshots.
type capturer struct {
	snaps  *snapshotter     // nil if snapshots are not enabled
	policy CompactionPolicy // if nil, snapshots are taken only on request
	mode   CompactionMode
	// waitDurable blocks until an entry is durable in the log.
	waitDurable func(index, term uint64) (raft.Mark, error)
	open        func(*raft.SnapshotMeta) (storage.SnapshotReader, error)
	now         func() time.Duration
	base        func(index uint64) // reports that the log now starts after index
	// lagging is true if entries must be durable in the local log before they are applied.
	lagging bool
	waitFor <-chan struct{} // if not nil, the applier waits for this snapshot to finish

	// The policy of CompactionIncremental counts from the last checkpoint, durable or not.
	checkpointIndex      uint64
	bytesSinceCheckpoint int64
}

// awaitDurable blocks until an entry is durable in the log or compacted. A newer snapshot may have
// replaced the log before the state machine reached the entry.
func (t *capturer) awaitDurable(index, term uint64) error {
	if _, err := t.waitDurable(index, term); err != nil && !errors.Is(err, storage.ErrCompacted) {
		return err
	}
	return nil
}

func (t *capturer) recordApplied(index uint64, bytes int) {
	if t.snaps != nil {
		t.snaps.sizes.record(index, bytes)
		t.bytesSinceCheckpoint += int64(bytes)
	}
}

// awaitBefore blocks until it is safe to apply the entries up to last.
func (a *applier) awaitBefore(last *raft.Entry) {
	t := &a.capturer
	if t.waitFor != nil {
		a.await(t.waitFor)
		t.waitFor = nil
	}
	if t.lagging && !a.applyFailed {
		if err := t.awaitDurable(last.Index, last.Term); err != nil && !errors.Is(err, errInterrupted) {
			a.applyFailed = true
			a.fail(fmt.Errorf("failed to confirm that entry %d is durable before applying it: %w", last.Index, err))
		}
	}
}

func (a *applier) await(c <-chan struct{}) {
	select {
	case <-c:
	case <-a.halted:
	}
}

// captureIfDue takes a snapshot or a checkpoint if the compaction policy requires one.
func (a *applier) captureIfDue() {
	t := &a.capturer
	if t.mode == CompactionIncremental {
		a.checkpointIfDue()
		return
	}
	if t.policy == nil || a.applyFailed || !t.snaps.mayCapture() || !t.policy.Due(t.snaps.stats(a.at.Index)) {
		return
	}
	done := make(chan struct{})
	t.snaps.saving.Store(true)
	a.capture(func(error) {
		t.snaps.saving.Store(false)
		close(done)
	})
	switch t.mode {
	case CompactionSequential:
		a.await(done)
	case CompactionForeground:
		t.waitFor = done
	case CompactionBackground, CompactionIncremental:
	}
}

// capture captures a view and passes it to the snapshotter. If nothing was applied since the latest
// snapshot, the snapshotter only compacts the log.
func (a *applier) capture(done func(error)) {
	order := capturedView{meta: a.at.Meta(), done: done}
	newest := a.capturer.snaps.newest.Load()
	switch {
	case a.applyFailed:
		done(ErrStopped)
		return
	case a.at.Index == 0, newest != nil && newest.Meta.Index >= a.at.Index:
	default:
		var view SnapshotView
		err := catchPanic(func() (err error) {
			view, err = a.machine.(Snapshotter).Snapshot()
			return err
		})
		if err != nil {
			a.applyFailed = true
			a.fail(fmt.Errorf("failed to take a snapshot at index %d: %w", a.at.Index, err))
			done(ErrStopped)
			return
		}
		order.view = view
	}
	if !a.capturer.snaps.queue.push(order) {
		if order.view != nil {
			order.view.Release()
		}
		done(errInterrupted)
	}
}

// restore replaces the state machine's state with a snapshot from the leader. It first waits until
// the log has durably restarted after the snapshot. Otherwise a Durable state machine could be
// ahead of the log after a crash.
func (a *applier) restore(m *raft.SnapshotMeta) {
	if a.applyFailed || a.isHalted() {
		return
	}
	start := a.capturer.now()
	size, err := a.restoreFrom(m)
	if errors.Is(err, errInterrupted) {
		return
	}
	if err != nil {
		a.applyFailed = true
		a.fail(fmt.Errorf("failed to restore the snapshot at index %d: %w", m.Index, err))
		return
	}
	a.at = pipeline.PositionOf(m)
	a.applied.Store(m.Index)
	a.capturer.snaps.installed(storage.SnapshotInfo{Meta: *m, Size: size})
	a.capturer.base(m.Index)
	a.observer.SnapshotInstalled((a.capturer.now() - start).Seconds(), size)
	a.advanced()
}

func (a *applier) restoreFrom(m *raft.SnapshotMeta) (size int64, err error) {
	if a.capturer.snaps == nil {
		return 0, ErrNoSnapshots
	}
	if err := a.capturer.awaitDurable(m.Index, m.Term); err != nil {
		return 0, err
	}
	r, err := a.capturer.open(m)
	if err != nil {
		return 0, err
	}
	defer r.Close()
	return r.Info().Size, readInto(a.machine.(Snapshotter), r)
}

// readInto restores a state machine from a snapshot, and then drains the reader so that the whole
// file is verified.
func readInto(machine Snapshotter, r io.Reader) error {
	if err := catchPanic(func() error { return machine.Restore(r) }); err != nil {
		return err
	}
	_, err := io.Copy(io.Discard, r)
	return err
}
