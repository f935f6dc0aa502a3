package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/coordd/coordd/pkg/raft"
)

// ReadMode selects the consistency level of a read.
type ReadMode uint8

const (
	// Linearizable reads reflect every write that completed before they began, on any member. They
	// wait for a heartbeat round (see ReadBarrier).
	Linearizable ReadMode = iota
	// Lease reads are also linearizable, provided that clock rates differ by less than the drift
	// bound. On a leader that holds the lease, they need no network round trip. Otherwise they fall
	// back to Linearizable.
	Lease
	// Stale reads are served from this member's applied state, and report a bound on their
	// staleness.
	Stale
)

// ReadResult describes the state that is visible to a read.
type ReadResult struct {
	// Index is a log index that the state machine has already applied.
	Index uint64
	// Age bounds the staleness of a Stale read: the state includes every write that completed more
	// than Age ago, plus the network delay of one heartbeat. Age is 0 on a leader that holds the
	// lease and has applied all committed entries. It grows while this member lags or its leader has
	// no quorum, and is the maximum duration if the member has not caught up since it started.
	Age time.Duration
}

// Read blocks until the state machine can be read with the given consistency. It returns the same
// errors as ReadBarrier, except that a Stale read fails only with [ErrStopped].
func (n *Node) Read(ctx context.Context, mode ReadMode) (ReadResult, error) {
	switch mode {
	case Stale:
		if n.Err() != nil {
			return ReadResult{}, ErrStopped
		}
		age := n.age() // first, so that the index is at least as recent
		return ReadResult{n.apply.applied.Load(), age}, nil
	case Lease:
		if commit, ok := n.leaseIndex(); ok {
			return ReadResult{Index: commit}, n.WaitApplied(ctx, commit)
		}
	case Linearizable:
	default:
		return ReadResult{}, fmt.Errorf("node: invalid read mode %d", mode)
	}
	index, err := n.ReadBarrier(ctx)
	return ReadResult{Index: index}, err
}

// leaseIndex returns the index that a lease read must reflect, or false without a lease (rule 23).
//
// The loop publishes the commit index before the lease and before any message. The order here is
// the reverse, so the index is never older than the lease, which could otherwise be from a later
// term.
func (n *Node) leaseIndex() (commit uint64, ok bool) {
	if !n.Lease() {
		return 0, false
	}
	return n.commit.Load(), true
}

// ReadBarrier blocks until this member has applied every entry that was committed in the cluster at
// the time of the call, and returns an index that has been applied. Subsequent reads of the state
// machine are linearizable. Possible errors are [NotLeaderError] (no leader confirmed the index),
// raft.ErrLeadershipLost, raft.ErrBusy, [ErrStopped] and the context's error. A read is always safe
// to retry.
func (n *Node) ReadBarrier(ctx context.Context) (uint64, error) {
	w := n.waiters.Get().(*waiter)
	n.SubmitRead(func(index uint64, err error) { w.done(Result{Index: index}, err) })
	select {
	case o := <-w.outcome:
		n.waiters.Put(w)
		return o.result.Index, o.err
	case <-ctx.Done():
		return 0, fmt.Errorf("stopped waiting for the read barrier: %w", ctx.Err())
	}
}

// SubmitRead is the asynchronous form of ReadBarrier. done is called exactly once and must not
// block. On success it runs on the applier goroutine, so it may read the state machine.
func (n *Node) SubmitRead(done func(index uint64, err error)) {
	err := raft.ErrBusy
	if n.apply.open.Add(1) <= int64(n.cfg.Limits.Reads) {
		err = ErrStopped
		if n.in.put(func(in *inputs) { in.reads = append(in.reads, done) }) {
			return
		}
	}
	n.apply.open.Add(-1)
	go runCallback(n, done, 0, err)
}

// SubmitLeaseRead is like SubmitRead, but relies on the leader's lease instead of a heartbeat round
// (see the read mode [Lease]). It returns false, and never calls done, if this member has no lease,
// has stopped or has too many pending reads. The caller then falls back to SubmitRead.
func (n *Node) SubmitLeaseRead(done func(index uint64, err error)) bool {
	commit, ok := n.leaseIndex()
	if !ok {
		return false
	}
	if n.apply.open.Add(1) <= int64(n.cfg.Limits.Reads) &&
		n.apply.queue.push(job{read: &readGroup{index: commit, done: []func(uint64, error){done}}}) {
		return true
	}
	n.apply.open.Add(-1)
	return false
}

// WaitApplied blocks until this member has applied the entry at index. It gives read-your-writes
// consistency to clients that track the index of their writes. Possible errors are raft.ErrBusy
// (too many pending reads), [ErrStopped] and the context's error.
func (n *Node) WaitApplied(ctx context.Context, index uint64) error {
	if n.apply.applied.Load() >= index {
		return nil
	}
	if n.apply.open.Add(1) > int64(n.cfg.Limits.Reads) {
		n.apply.open.Add(-1)
		return raft.ErrBusy
	}
	result := make(chan error, 1)
	g := &readGroup{index: index, done: []func(uint64, error){func(_ uint64, err error) { result <- err }}}
	if !n.apply.queue.push(job{read: g}) {
		n.apply.open.Add(-1)
		return ErrStopped
	}
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		n.apply.queue.push(job{abandon: g})
		return fmt.Errorf("stopped waiting for entry %d to be applied: %w", index, ctx.Err())
	}
}

// EnsureConsistency blocks until this member has applied an entry from the current leader's term
// and all entries committed before it. The local state is then at least as recent as the start of
// that term. EnsureConsistency retries across leader changes. Possible errors are [ErrStopped],
// [ErrRemoved], raft.ErrBusy and the context's error.
func (n *Node) EnsureConsistency(ctx context.Context) error {
	for {
		_, err := n.ReadBarrier(ctx)
		if err == nil || !errors.Is(err, raft.ErrNotLeader) && !errors.Is(err, raft.ErrLeadershipLost) {
			return wrapf(err, "failed to ensure consistency")
		}
		if soft := n.view.Load().soft; soft.Removed && soft.Leader == 0 {
			return wrapf(ErrRemoved, "failed to ensure consistency")
		}
		if err := n.waitHeartbeat(ctx); err != nil {
			return wrapf(err, "failed to ensure consistency")
		}
	}
}

// waitHeartbeat waits for one heartbeat period.
func (n *Node) waitHeartbeat(ctx context.Context) error {
	timer := time.NewTimer(n.heartbeatPeriod())
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-n.halted:
		return ErrStopped
	}
}

// ForceReplication blocks until a quorum has acknowledged a heartbeat round that started after the
// call. A follower asks the leader to start the round. ForceReplication returns the same errors as
// ReadBarrier.
func (n *Node) ForceReplication(ctx context.Context) error {
	result := make(chan error, 1)
	g := &readGroup{confirmOnly: true, done: []func(uint64, error){func(_ uint64, err error) { result <- err }}}
	if n.apply.open.Add(1) > int64(n.cfg.Limits.Reads) {
		n.apply.open.Add(-1)
		return raft.ErrBusy
	}
	if !n.in.call(func(time.Duration) { n.loop.requestReadIndex(g) }) {
		n.apply.open.Add(-1)
		return ErrStopped
	}
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		return fmt.Errorf("stopped waiting for a replication round: %w", ctx.Err())
	case <-n.done:
		return ErrStopped
	}
}
