package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"runtime"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
)

// saveBackoff is the backoff after a snapshot could not be saved because the disk is full.
const saveBackoff = 10 * time.Second

// errSuperseded indicates that a snapshot from the leader replaced the state that was being saved.
var errSuperseded = errors.New("superseded by a snapshot from the leader")

// capturedView is a request to save a view as a snapshot. If view is nil, the snapshotter only
// compacts the log up to the checkpoint, if set, or the latest snapshot. done is called once with
// the result.
type capturedView struct {
	view       SnapshotView
	meta       raft.SnapshotMeta // Hash is not set yet
	checkpoint *raft.SnapshotMeta
	done       func(error)
}

// snapshotter saves the views captured by the applier, one at a time. After each save, it compacts
// the log and removes obsolete snapshots.
type snapshotter struct {
	n     *Node
	queue *queue[capturedView]
	sizes logSizes

	newest  atomic.Pointer[storage.SnapshotInfo] // nil if no snapshot exists
	saving  atomic.Bool                          // a policy-triggered snapshot is in progress
	retryAt atomic.Int64                         // the policy is suspended until this monotonic time
	opening atomic.Int32                         // callers that are about to open the latest snapshot
}

func newSnapshotter(n *Node, newest *storage.SnapshotInfo, applied uint64) *snapshotter {
	s := &snapshotter{n: n, queue: newQueue[capturedView]()}
	s.newest.Store(newest)
	s.sizes.restart(applied)
	return s
}

// stats returns the input for the compaction policy.
func (s *snapshotter) stats(applied uint64) LogStats {
	index, size := uint64(0), int64(0)
	if info := s.newest.Load(); info != nil {
		index, size = info.Meta.Index, info.Size
	}
	return LogStats{Entries: applied - min(index, applied), Bytes: s.sizes.bytesAfter(index), SnapshotBytes: size}
}

// mayCapture reports whether the compaction policy may trigger a snapshot now.
func (s *snapshotter) mayCapture() bool {
	return !s.saving.Load() && !s.backingOff()
}

// backingOff reports whether a full disk recently made a snapshot fail.
func (s *snapshotter) backingOff() bool { return int64(s.n.clock.now()) < s.retryAt.Load() }

// run saves views until the queue is closed, and then releases the unsaved ones.
func (s *snapshotter) run() {
	s.n.protect(s.prune)
	var spare []capturedView
	for range s.queue.ready {
		items, closed := s.queue.drain(spare)
		for i := range items {
			s.n.protect(func() { s.handle(&items[i]) })
		}
		clear(items)
		spare = items
		if closed {
			return
		}
	}
}

// handle processes one request. Any failure except a full disk stops the node. If the disk is full,
// the snapshot is retried later and the log grows in the meantime.
func (s *snapshotter) handle(t *capturedView) {
	err := s.saveAndCompact(t)
	switch {
	case err == nil, errors.Is(err, errSuperseded), errors.Is(err, errInterrupted):
	case isNoSpace(err):
		s.retryAt.Store(int64(s.n.clock.now() + saveBackoff))
		s.n.cfg.Logger.Warn("not enough disk space for snapshot; log compaction postponed", "error", err)
	default:
		s.n.halt(err)
	}
	if t.done != nil {
		t.done(err)
	}
}

func isNoSpace(err error) bool {
	return errors.Is(err, storage.ErrNoSpace) || errors.Is(err, syscall.ENOSPC)
}

func (s *snapshotter) saveAndCompact(t *capturedView) error {
	if t.view != nil {
		if err := s.save(t); err != nil {
			return err
		}
	}
	var err error
	if t.checkpoint != nil {
		err = s.compactToCheckpoint(t.checkpoint)
	} else {
		err = s.compactLog()
	}
	if err != nil {
		return err
	}
	s.prune()
	return nil
}

// save writes a view to a durable snapshot file and notifies the core.
func (s *snapshotter) save(t *capturedView) error {
	defer t.view.Release()
	start := s.n.clock.now()
	mark, err := s.n.awaitDurable(t.meta.Index, t.meta.Term)
	if errors.Is(err, storage.ErrCompacted) {
		return errSuperseded
	}
	if err != nil {
		return fmt.Errorf("failed to look up the snapshot's last entry %d: %w", t.meta.Index, err)
	}
	t.meta.Hash = mark.Hash
	info, err := s.write(t)
	if err != nil {
		return fmt.Errorf("failed to save the snapshot at index %d: %w", t.meta.Index, err)
	}
	elapsed := s.n.clock.now() - start
	s.advance(info)
	s.n.cfg.Observer.SnapshotSaved(elapsed.Seconds(), info.Size)
	s.n.cfg.Logger.Info("snapshot saved",
		"index", info.Meta.Index, "term", info.Meta.Term, "bytes", info.Size, "took", elapsed)
	return s.inLoop(func(now time.Duration) { s.n.loop.core.SetSnapshot(info.Meta, now) })
}

func (s *snapshotter) write(t *capturedView) (storage.SnapshotInfo, error) {
	w, err := s.n.cfg.Snapshots.Create(t.meta)
	if err != nil {
		return storage.SnapshotInfo{}, err
	}
	defer w.Abort()
	if err := catchPanic(func() error { return t.view.Save(untilHalted{w, s.n.halted}) }); err != nil {
		return storage.SnapshotInfo{}, err
	}
	return w.Commit()
}

// untilHalted is a writer that fails once the node halts, so that a large save does not delay
// shutdown.
type untilHalted struct {
	io.Writer
	halted <-chan struct{}
}

func (w untilHalted) Write(p []byte) (int, error) {
	select {
	case <-w.halted:
		return 0, errInterrupted
	default:
		runtime.Gosched() // yield to the applier, which is latency-sensitive
		return w.Writer.Write(p)
	}
}

// inLoop runs f on the loop and waits for it to return.
func (s *snapshotter) inLoop(f func(now time.Duration)) error {
	ran := make(chan struct{})
	if !s.n.in.call(func(now time.Duration) { f(now); close(ran) }) {
		return errInterrupted
	}
	select {
	case <-ran:
		return nil
	case <-s.n.halted:
		return errInterrupted
	}
}

// awaitDurable blocks until the entry with the given index and term is durable in the log, and
// returns its position. The applier can be ahead of the local disk if other members formed the
// quorum.
func (n *Node) awaitDurable(index, term uint64) (raft.Mark, error) {
	for {
		wrote := n.append.wrote.wait()
		mark, err := n.cfg.Log.Position(index)
		switch {
		case err == nil && mark.LastTerm == term:
			return mark, nil
		case err != nil && !errors.Is(err, storage.ErrUnavailable):
			return raft.Mark{}, err
		}
		select { // not written yet, or a stale entry is about to be overwritten
		case <-wrote:
		case <-n.halted:
			return raft.Mark{}, errInterrupted
		}
	}
}

// takeSnapshot takes and saves a snapshot regardless of the policy, and blocks until the log is
// compacted. If nothing was applied since the latest snapshot, that snapshot is reused.
func (n *Node) takeSnapshot(ctx context.Context) error {
	return n.runCompaction(ctx, func(done func(error)) job { return job{snapshot: done} })
}

// takeCheckpoint is like takeSnapshot, for a step of incremental compaction.
func (n *Node) takeCheckpoint(ctx context.Context) error {
	return n.runCompaction(ctx, func(done func(error)) job { return job{checkpoint: done} })
}

// runCompaction queues a job for the applier and waits for the result.
func (n *Node) runCompaction(ctx context.Context, newJob func(done func(error)) job) error {
	if n.snaps == nil {
		return ErrNoSnapshots
	}
	result := make(chan error, 1)
	if !n.apply.queue.push(newJob(func(err error) { result <- err })) {
		return ErrStopped
	}
	select {
	case err := <-result:
		if errors.Is(err, errInterrupted) {
			return ErrStopped
		}
		return err
	case <-ctx.Done():
		return ctx.Err()
	case <-n.done:
		return ErrStopped
	}
}

// Compact takes a snapshot immediately, regardless of the policy, and compacts the log. Entries
// that slow followers need are retained. Possible errors are [ErrNoSnapshots], storage.ErrNoSpace
// (the node keeps running and retries later), [ErrStopped] and the context's error. Canceling the
// context does not abort the compaction.
//
// With [CompactionIncremental], Compact saves a checkpoint instead of a snapshot, and compacts the
// log up to the latest durable checkpoint.
func (n *Node) Compact(ctx context.Context) error {
	compact := n.takeSnapshot
	if n.cfg.Compaction == CompactionIncremental {
		compact = n.takeCheckpoint
	}
	if err := compact(ctx); err != nil && !errors.Is(err, errSuperseded) {
		return fmt.Errorf("failed to compact the log: %w", err)
	}
	return nil
}

// SaveSnapshot takes a snapshot, unless the latest one is current, and writes the snapshot file to
// w in the format that storage.Snapshots can receive. It returns a description of the snapshot. It
// returns the same errors as Compact, storage.ErrNoSnapshot if no entry has ever been applied, or
// an error from w.
func (n *Node) SaveSnapshot(ctx context.Context, w io.Writer) (storage.SnapshotInfo, error) {
	r, err := n.openCurrent(ctx)
	if err != nil {
		return storage.SnapshotInfo{}, fmt.Errorf("failed to save a snapshot: %w", err)
	}
	defer r.Close()
	info := r.Info()
	src := io.NewSectionReader(r, 0, info.Size)
	for chunk := int64(1 << 20); ; {
		if _, err := io.CopyN(w, src, chunk); errors.Is(err, io.EOF) {
			return info, nil
		} else if err != nil {
			return info, fmt.Errorf("failed to copy the snapshot at index %d: %w", info.Meta.Index, err)
		}
		if err := ctx.Err(); err != nil {
			return info, fmt.Errorf("failed to copy the snapshot at index %d: %w", info.Meta.Index, err)
		}
	}
}

// openCurrent takes a snapshot, unless the latest one is current, and opens the snapshot.
func (n *Node) openCurrent(ctx context.Context) (storage.SnapshotReader, error) {
	if n.snaps == nil {
		return nil, ErrNoSnapshots
	}
	n.snaps.opening.Add(1)
	defer n.snaps.opening.Add(-1)
	err := n.takeSnapshot(ctx)
	for errors.Is(err, errSuperseded) { // the leader's snapshot may not be restored yet
		err = n.takeSnapshot(ctx)
	}
	if err != nil {
		return nil, err
	}
	return n.openNewest()
}

// openNewest opens the latest snapshot that belongs to this member's log.
func (n *Node) openNewest() (storage.SnapshotReader, error) {
	if n.snaps == nil {
		return nil, ErrNoSnapshots
	}
	info := n.snaps.newest.Load()
	if info == nil {
		return nil, storage.ErrNoSnapshot
	}
	return n.cfg.Snapshots.Open(info.Meta.Index, info.Meta.Term)
}

// installed records that a snapshot from the leader has replaced the log and the state.
func (s *snapshotter) installed(info storage.SnapshotInfo) {
	s.advance(info)
	s.sizes.restart(info.Meta.Index)
	s.queue.push(capturedView{})
	s.n.cfg.Logger.Info("snapshot installed", "index", info.Meta.Index, "term", info.Meta.Term, "bytes", info.Size)
}

// advance records info as the latest snapshot, unless a newer one exists. A save and an install can
// overlap.
func (s *snapshotter) advance(info storage.SnapshotInfo) {
	for {
		old := s.newest.Load()
		if (old != nil && old.Meta.Index >= info.Meta.Index) || s.newest.CompareAndSwap(old, &info) {
			return
		}
	}
}

// discardCorrupt drops a corrupt snapshot and requests a new one.
func (s *snapshotter) discardCorrupt(index uint64) {
	if old := s.newest.Load(); old != nil && old.Meta.Index == index {
		s.newest.CompareAndSwap(old, nil)
	}
	s.n.apply.queue.push(job{snapshot: func(err error) {
		if err != nil {
			s.n.cfg.Logger.Warn("failed to replace corrupt snapshot", "error", err)
		}
	}})
}
