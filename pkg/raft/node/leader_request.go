package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport"
)

// errLeaderGone ends a request whose recipient is unreachable and is not this member's leader.
var errLeaderGone = fmt.Errorf("the recipient is unreachable and no longer leads this member: %w",
	raft.ErrLeadershipLost)

// requestLeader sends a request that is meant for the leader. The transport would retry a failed
// leader forever, so the request ends after a failover. A former leader that is still reachable may
// complete the request, because its response is more useful than an unknown outcome.
func (n *Node) requestLeader(ctx context.Context, to raft.MemberID, kind frameKind, body []byte) ([]byte, error) {
	attempt, cancel := n.cancelWhen(ctx, errLeaderGone, func(ctx context.Context) bool {
		soft := n.view.Load().soft
		replaced := soft.Leader != 0 && soft.Leader != to
		return (replaced || soft.Removed) && !n.respondsToProbe(ctx, to)
	})
	defer cancel()
	response, err := n.request(attempt, to, kind, body)
	if err != nil && errors.Is(context.Cause(attempt), errLeaderGone) {
		return nil, fmt.Errorf("request to member %s: %w", to, errLeaderGone)
	}
	return response, err
}

// respondsToProbe reports whether a member responds within an election timeout.
func (n *Node) respondsToProbe(ctx context.Context, id raft.MemberID) bool {
	ctx, cancel := context.WithTimeout(ctx, n.cfg.ElectionTimeoutMax)
	defer cancel()
	_, err := n.request(ctx, id, frameProbe, nil)
	var remote *transport.RemoteError
	return err == nil || errors.As(err, &remote)
}

// cancelWhen returns a context that is canceled with cause once condition is true. The condition is
// polled once per heartbeat period, so a fast operation starts no goroutine.
func (n *Node) cancelWhen(
	ctx context.Context, cause error, condition func(context.Context) bool,
) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	timer := time.AfterFunc(n.heartbeatPeriod(), func() {
		defer n.haltOnPanic()
		for !condition(ctx) {
			if n.waitHeartbeat(ctx) != nil {
				return
			}
		}
		cancel(cause)
	})
	return ctx, func() {
		timer.Stop()
		cancel(nil)
	}
}
