package node

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
)

// snapshotReceiver assembles a snapshot from the leader and delivers it to the core once it is
// complete and durable. It receives one snapshot at a time. If two leaders send snapshots
// concurrently, the leader with the higher term takes precedence.
type snapshotReceiver struct {
	n *Node

	mu       sync.Mutex
	term     uint64
	meta     raft.SnapshotMeta
	size     int64
	receiver storage.SnapshotReceiver // nil if no transfer is in progress
	// startTerm is the term in which the transfer's first byte arrived, or 0 if that is unknown.
	startTerm uint64
	// unreadable is the last snapshot that was logged as having an unsupported version.
	unreadable raft.Mark
}

// handleChunk handles one chunk and returns the encoded progress.
func (in *snapshotReceiver) handleChunk(from raft.MemberID, body []byte) ([]byte, error) {
	c, err := decodeChunk(body)
	if err != nil {
		return nil, err
	}
	if in.n.snaps == nil {
		in.n.lacksSnapshots.Store(true)
		return nil, ErrNoSnapshots
	}
	if c.term < in.n.view.Load().soft.Term {
		return nil, fmt.Errorf("rejected snapshot from stale term %d", c.term)
	}
	// The first chunk is empty, and the last one makes the snapshot durable. The check waits for the
	// loop, so it must not hold mu.
	if len(c.data) == 0 || c.offset+int64(len(c.data)) >= c.size {
		if err := in.n.checkOffer(in.message(from, &c, c.meta)); err != nil {
			return nil, err
		}
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	if c.term < in.term {
		return nil, fmt.Errorf("rejected snapshot from stale term %d", c.term)
	}
	in.term = c.term
	response, err := in.add(from, &c)
	switch {
	case err == nil:
	case errors.Is(err, storage.ErrSnapshotVersion):
		// The leader runs a newer version. This member keeps its current state until it is
		// upgraded.
		if in.unreadable != c.meta.Mark() {
			in.unreadable = c.meta.Mark()
			in.n.cfg.Logger.Error("snapshot from leader has an unsupported version; upgrade this node", "from", from,
				"index", c.meta.Index, "error", err)
		}
		in.receiver = nil
		response = progress{state: progressBusy}
	case errors.Is(err, storage.ErrSnapshotDamaged) && in.receiver != nil && in.startTerm != c.term:
		// The first part may come from a member of another release, which encodes the same state
		// differently. If the leader's file is corrupt, the restarted transfer fails too.
		in.n.cfg.Logger.Info("partial snapshot does not match the leader's; restarting transfer",
			"from", from, "index", c.meta.Index)
		in.receiver.Abort()
		in.receiver = nil
		response = progress{offset: 0}
	case errors.Is(err, storage.ErrSnapshotDamaged):
		in.n.cfg.Logger.Warn("corrupt snapshot; restarting transfer", "from", from, "index", c.meta.Index, "error", err)
		in.receiver = nil
		response = progress{state: progressCorrupt}
	case isNoSpace(err):
		in.n.cfg.Logger.Warn("not enough disk space to receive snapshot", "from", from, "index", c.meta.Index, "error", err)
		in.suspend()
		response = progress{state: progressBusy}
	default:
		in.suspend()
		in.n.halt(fmt.Errorf("failed to receive a snapshot: %w", err))
		return nil, ErrStopped
	}
	return response.encode(), nil
}

// add writes one chunk and returns the progress of the transfer.
func (in *snapshotReceiver) add(from raft.MemberID, c *chunk) (progress, error) {
	if c.meta.Index <= in.n.commit.Load() || in.has(&c.meta) {
		in.deliver(from, c, c.meta) // this member already has the snapshot or its entries
		return progress{state: progressDone}, nil
	}
	if in.receiver == nil || in.size != c.size || in.meta.Mark() != c.meta.Mark() {
		in.suspend()
		r, err := in.n.cfg.Snapshots.Receive(c.meta, c.size)
		if err != nil {
			return progress{}, err
		}
		in.receiver = r
		in.meta = c.meta
		in.size = c.size
		in.startTerm = 0
	}
	if in.receiver.Offset() == 0 {
		in.startTerm = c.term
	}
	if len(c.data) > 0 && c.offset == in.receiver.Offset() {
		if _, err := in.receiver.Write(c.data); err != nil {
			return progress{}, err
		}
	}
	if offset := in.receiver.Offset(); offset < c.size {
		return progress{offset: offset}, nil
	}
	info, err := in.receiver.Commit()
	if err != nil {
		return progress{}, err
	}
	in.receiver = nil
	in.deliver(from, c, info.Meta)
	return progress{state: progressDone}, nil
}

func (in *snapshotReceiver) has(m *raft.SnapshotMeta) bool {
	for _, info := range in.n.cfg.Snapshots.List() {
		if info.Meta.Mark() == m.Mark() {
			return true
		}
	}
	return false
}

// deliver passes the leader's MsgSnapshot to the local core.
func (in *snapshotReceiver) deliver(from raft.MemberID, c *chunk, meta raft.SnapshotMeta) {
	m := in.message(from, c, meta)
	in.n.in.call(func(time.Duration) { in.n.loop.step(m) })
}

func (in *snapshotReceiver) message(from raft.MemberID, c *chunk, meta raft.SnapshotMeta) *raft.Message {
	return &raft.Message{
		Type:        raft.MsgSnapshot,
		From:        from,
		To:          in.n.cfg.ID,
		Term:        c.term,
		Session:     c.session,
		Snapshot:    &meta,
		Incarnation: c.incarnation,
	}
}

// suspend closes the transfer in progress. The data received so far is kept, so that a retry can
// resume.
func (in *snapshotReceiver) suspend() {
	if in.receiver != nil {
		if err := in.receiver.Close(); err != nil {
			in.n.cfg.Logger.Warn("failed to close partially received snapshot", "error", err)
		}
		in.receiver = nil
	}
}

// close releases the receiver's resources at shutdown.
func (in *snapshotReceiver) close() {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.suspend()
}
