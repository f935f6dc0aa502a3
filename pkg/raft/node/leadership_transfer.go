package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/coordd/coordd/pkg/raft"
)

// TransferLeadership transfers leadership to the given member, or to the most up-to-date member if
// to is 0, and waits until that member is the leader (dissertation, section 3.10). It returns
// [ErrTransferFailed] if the transfer is aborted or a different member is elected. Other possible
// errors are [NotLeaderError], raft.ErrTransferring, raft.ErrNoTransferTarget, [ErrStopped] and the
// context's error.
func (n *Node) TransferLeadership(ctx context.Context, to raft.MemberID) error {
	result := make(chan error, 1)
	if !n.in.call(func(now time.Duration) { n.loop.transfer(to, now, result) }) {
		return ErrStopped
	}
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		return fmt.Errorf("stopped waiting for leadership transfer: %w", ctx.Err())
	case <-n.halted:
		return ErrStopped
	}
}

// transfer starts a leader transfer and sends its outcome to result.
func (l *loop) transfer(to raft.MemberID, now time.Duration, result chan<- error) {
	if err := l.core.TransferLeadership(to, now); err != nil {
		if errors.Is(err, raft.ErrNotLeader) {
			err = l.n.notLeader()
		}
		result <- fmt.Errorf("failed to transfer leadership: %w", err)
		return
	}
	if to == l.n.cfg.ID {
		result <- nil
		return
	}
	term := l.soft.Term
	deadline := now + 2*l.n.cfg.ElectionTimeoutMax // the core aborts after one election timeout
	l.watch(func(now time.Duration) bool {
		s := l.soft
		switch {
		case s.Leader != 0 && s.Leader != l.n.cfg.ID && (to == 0 || s.Leader == to):
			result <- nil
		case s.Term > term && s.Leader != 0 && s.Leader != l.n.cfg.ID:
			result <- fmt.Errorf("%w: member %s was elected instead", ErrTransferFailed, s.Leader)
		case s.Role == raft.Leader && l.core.Status().Transferee == 0, now >= deadline:
			result <- fmt.Errorf("%w: the target did not become leader before the timeout", ErrTransferFailed)
		default:
			return false
		}
		return true
	})
}
