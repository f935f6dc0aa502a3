package node

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/pipeline"
)

// closeTimeout limits how long a stopping node waits for its transport to close.
const closeTimeout = 5 * time.Second

// run starts the node's goroutines and, after a halt, shuts them down in data-flow order.
func (n *Node) run(l *loop) {
	var behind sync.WaitGroup
	start := func(worker func()) { behind.Go(func() { n.protect(worker) }) }
	start(n.append.run)
	start(n.apply.run)
	start(n.fetch.run)
	if n.snaps != nil {
		start(n.snaps.run)
	}
	start(n.watchSchedulingDelay)
	start(n.logNotReady)
	start(n.announcer.run)
	start(n.discovery.run)
	start(n.clusterCheck.run)
	start(n.runMirror)
	start(n.compareLeaderMarks)
	l.run()
	n.snapshotSender.close()
	n.storeCommit()
	n.append.queue.close()
	n.apply.queue.close()
	n.fetch.queue.close()
	if n.snaps != nil {
		n.snaps.queue.close()
	}
	behind.Wait()
	n.protect(l.reportConflict)
	if n.cfg.OnStop != nil {
		n.protect(func() { n.cfg.OnStop(n) })
	}
	n.events.close()
	n.protect(n.closeTransport)
	n.protect(n.snapshotReceiver.close)
	n.protect(n.closeSnapshots)
	n.protect(n.closeLog)
	close(n.done)
}

func (n *Node) closeTransport() {
	if t := n.cfg.Transport; t != nil {
		ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
		defer cancel()
		if err := t.Close(ctx); err != nil {
			n.cfg.Logger.Warn("failed to close transport", "error", err)
		}
	}
}

func (n *Node) closeSnapshots() {
	if n.cfg.Snapshots != nil {
		if err := n.cfg.Snapshots.Close(); err != nil {
			n.cfg.Logger.Warn("failed to close snapshot store", "error", err)
		}
	}
}

func (n *Node) closeLog() {
	if err := n.cfg.Log.Close(); err != nil {
		n.cfg.Logger.Error("failed to close log", "error", err)
	}
}

// storeCommit queues a write of the commit index during a graceful stop. The log otherwise stores
// that index with the next batch, so Replay would omit the last acknowledged commands.
func (n *Node) storeCommit() {
	graceful := n.stopping.Load() && errors.Is(n.cause, ErrStopped)
	if commit := n.commit.Load(); graceful && commit > n.append.committed.Load() {
		n.append.queue.push(pipeline.Item{Commit: commit})
	}
}

// halt starts the shutdown. Only the first cause is recorded.
func (n *Node) halt(cause error) {
	n.haltOnce.Do(func() {
		if !errors.Is(cause, ErrStopped) {
			_ = catchPanic(func() error { // the logger may be the cause, which Err reports
				n.cfg.Logger.Error("stopping node after fatal error", "cause", cause)
				return nil
			})
		}
		n.cause = cause
		close(n.halted)
		n.cancel()
	})
}

// Stop shuts the node down gracefully. It rejects new proposals, transfers leadership and waits for
// pending entries to be applied, for at most 2 × ElectionTimeoutMax in total. It then closes the
// transport and the log.
//
// If the context is done first, Stop abandons the transfer, and returns the context's error if the
// disk or the state machine is still blocking the shutdown. Use Done to wait for completion. If the
// node had already failed, Stop returns the cause. Stop may be called more than once; the first
// call's context governs the transfer.
func (n *Node) Stop(ctx context.Context) error {
	if n.stopping.CompareAndSwap(false, true) { // later callers only wait
		n.in.rejectProposals()
		n.quiesce(ctx)
		n.halt(ErrStopped)
	}
	select {
	case <-n.done:
	default:
		select {
		case <-n.done:
		case <-ctx.Done():
			return fmt.Errorf("stopped waiting for the node to shut down: %w", ctx.Err())
		}
	}
	if !errors.Is(n.cause, ErrStopped) {
		return n.cause
	}
	if err := n.firstPanic.Load(); err != nil {
		return *err
	}
	return nil
}

// quiesce transfers leadership and waits for pending work to finish.
func (n *Node) quiesce(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 2*n.cfg.ElectionTimeoutMax)
	defer cancel()
	if n.hasPeers() {
		// Finish pending proposals first. Once another member is the leader, this node cannot
		// report their outcome.
		shortCtx, cancel := context.WithTimeout(ctx, n.cfg.ElectionTimeoutMin)
		_ = n.await(shortCtx, n.loop.idle)
		cancel()
		// A node that has failed has no leadership to transfer, and Stop returns the cause.
		err := n.TransferLeadership(ctx, 0)
		if err != nil && !errors.Is(err, raft.ErrNotLeader) && n.Err() == nil {
			n.cfg.Logger.Warn("leadership transfer failed; stopping anyway", "error", err)
		}
	}
	_ = n.await(ctx, n.loop.idle)
}

// hasPeers reports whether another member could take over leadership.
func (n *Node) hasPeers() bool {
	for _, m := range n.view.Load().config.Members {
		if m.ID != n.cfg.ID && !m.Learner && !m.Standby {
			return true
		}
	}
	return false
}

// idle reports whether no proposals, writes or unapplied committed entries are pending.
func (l *loop) idle() bool {
	return l.pending.Len() == 0 && len(l.disk.pending) == 0 && l.n.apply.applied.Load() >= l.soft.Commit
}

// watch registers a callback that runs at the end of every turn until it returns true.
func (l *loop) watch(over func(now time.Duration) bool) { l.watches = append(l.watches, over) }
