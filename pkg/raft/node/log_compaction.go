package node

import (
	"errors"
	"fmt"
	"time"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/pipeline"
	"github.com/coordd/coordd/pkg/raft/storage"
)

// compactionStep is the number of entries removed per step of a background compaction. It keeps
// each step short.
const compactionStep = 65536

// compactLog removes the entries covered by the latest snapshot, except for the tail retained for
// slow followers.
func (s *snapshotter) compactLog() error {
	info := s.newest.Load()
	if info == nil {
		return nil
	}
	return s.compactTo(s.compactionIndex(info.Meta.Index))
}

// compactTo removes the entries up to target. It notifies the core first, so that the core does not
// request entries that are about to be removed.
func (s *snapshotter) compactTo(target uint64) error {
	base := s.n.base.Load()
	if target <= base {
		return nil
	}
	if err := s.commitDurably(target); err != nil {
		return err
	}
	for to := base; to < target; {
		to = min(to+compactionStep, target)
		if mode := s.n.cfg.Compaction; mode == CompactionForeground || mode == CompactionSequential {
			to = target
		}
		if err := s.inLoop(func(now time.Duration) { s.n.loop.compacted(to, now) }); err != nil {
			return err
		}
		if err := s.n.cfg.Log.Compact(to); err != nil && !errors.Is(err, storage.ErrClosed) {
			return fmt.Errorf("failed to compact the log up to index %d: %w", to, err)
		}
		storeMax(&s.n.base, to)
	}
	s.sizes.forget(target)
	s.n.cfg.Observer.Compacted(target, int(target-base))
	s.n.cfg.Logger.Debug("log compacted", "first", target+1, "entries", target-base)
	return nil
}

// compacted notifies the core that the log is being compacted up to index, provided that the core's
// snapshot covers that index.
func (l *loop) compacted(index uint64, now time.Duration) {
	if meta := l.core.Status().Snapshot; meta >= index {
		l.core.Compacted(index, now)
	}
}

// compactionIndex returns the index up to which the log can be compacted, given a durable snapshot
// or checkpoint at index.
func (s *snapshotter) compactionIndex(index uint64) uint64 {
	lim := &s.n.cfg.Limits
	tail := pipeline.Tail{Snapshot: index, Commit: s.n.commit.Load(),
		Trailing: max(pipeline.Behind(index, lim.TrailingEntries), s.sizes.within(index, int64(max(lim.TrailingBytes, 0)))),
		Reach:    max(pipeline.Behind(index, lim.CatchUpEntries), s.sizes.within(index, int64(max(lim.CatchUpBytes, 0))))}
	if lim.TrailingEntries < 0 || lim.TrailingBytes < 0 {
		tail.Trailing = index
	}
	if lim.CatchUpEntries >= 0 && lim.CatchUpBytes >= 0 {
		tail.Needed, tail.Waited = s.n.neededFrom()
	}
	return tail.CutAt()
}

// neededFrom returns the last index stored by the slowest follower, which needs all later entries.
// Only followers that are responsive or receiving a snapshot are considered.
func (n *Node) neededFrom() (index uint64, ok bool) {
	status := n.Status()
	for _, p := range status.Peers {
		has := p.Match
		switch {
		case p.SnapshotIndex > 0:
			has = p.SnapshotIndex
		case p.LastContact < 0 || p.LastContact > unreachableAfter*n.cfg.ElectionTimeoutMax || has == 0:
			continue // unreachable, or its match index is still unknown
		}
		if !ok || has < index {
			index, ok = has, true
		}
	}
	return index, ok
}

// unreachableAfter is the number of election timeouts without a response after which a follower is
// considered unreachable.
const unreachableAfter = 10

// commitDurably waits until the persisted commit index reaches index, because the log can be
// compacted only up to the persisted commit index. If the commit index has advanced since the last
// write, commitDurably triggers a write.
func (s *snapshotter) commitDurably(index uint64) error {
	for {
		wrote := s.n.append.wrote.wait()
		if s.n.append.committed.Load() >= index {
			return nil
		}
		if !s.n.append.queue.push(pipeline.Item{Commit: index}) {
			return errInterrupted
		}
		select {
		case <-wrote:
		case <-s.n.halted:
			return errInterrupted
		}
	}
}

// prune removes all snapshots except the latest two that are contiguous with the log. It skips a
// snapshot that is ahead of the applied index, even if the snapshot conflicts with the log, because
// the snapshot may be about to replace the log. If the snapshot is never installed, a later call
// removes it. A snapshot of another cluster stays, because it may be that cluster's only copy.
func (s *snapshotter) prune() {
	kept := 0
	for _, info := range s.n.cfg.Snapshots.List() {
		if info.Meta.Index > s.n.apply.applied.Load() {
			continue
		}
		if id := info.Meta.Config.ClusterID; !id.IsZero() && id != s.n.clusterID() {
			continue
		}
		switch err := checkSnapshotInLog(s.n.cfg.Log, &info.Meta); {
		case err == nil && kept < 2:
			kept++
			continue
		case errors.Is(err, storage.ErrUnavailable):
			continue
		case errors.Is(err, storage.ErrClosed):
			return
		}
		if err := s.n.cfg.Snapshots.Remove(info.Meta.Index, info.Meta.Term); err != nil {
			s.n.cfg.Logger.Warn("failed to remove snapshot", "index", info.Meta.Index, "error", err)
		}
	}
}

// errOtherLog indicates that a snapshot does not belong to this log.
var errOtherLog = errors.New("log has a different entry at the snapshot index")

// checkSnapshotInLog returns nil if the log contains the snapshot's last entry. Otherwise it
// returns storage.ErrCompacted, storage.ErrUnavailable if the log ends before that index, or
// errOtherLog.
func checkSnapshotInLog(log storage.Log, m *raft.SnapshotMeta) error {
	at, err := log.Position(m.Index)
	switch {
	case err != nil:
		return err
	case at != m.Mark():
		return errOtherLog
	}
	return nil
}
