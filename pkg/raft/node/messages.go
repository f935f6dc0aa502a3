package node

import (
	"context"
	"errors"
	"fmt"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport"
)

// errNoTransport is returned when a node without a transport tries to reach a peer.
var errNoTransport = fmt.Errorf("node: no transport: %w", transport.ErrUnknownPeer)

// Request sends body to the OnRequest handler of a member, which may be this one, and returns the
// response. body must not exceed [MaxBodyBytes]. A handler error is returned as a
// *transport.RemoteError with the same text. The request is retried after connection failures until
// the context is done. The receiver deduplicates the retries only until it restarts or its cache
// entry expires (see transport.Messenger), so use [Node.Forward] for writes. Request returns
// transport.ErrUnknownPeer if the member is not in this cluster.
func (n *Node) Request(ctx context.Context, to raft.MemberID, body []byte) ([]byte, error) {
	if to == n.cfg.ID {
		response, err := n.userRequest(ctx, to, body)
		if err != nil {
			return nil, &transport.RemoteError{Text: err.Error()}
		}
		return response, nil
	}
	return n.request(ctx, to, frameUser, body)
}

// MaxBodyBytes is the maximum body size of a message between members.
const MaxBodyBytes = transport.MaxBodyBytes - 1

func (n *Node) request(ctx context.Context, to raft.MemberID, kind frameKind, body []byte) ([]byte, error) {
	if n.cfg.Transport == nil {
		return nil, errNoTransport
	}
	return n.cfg.Transport.Request(ctx, to, framed(kind, body))
}

// RequestLeader is like Request, but sends to the leader, which may be this member. If no leader is
// known, it waits for one until the context is done. The recipient may have lost leadership in the
// meantime; OnRequest must check that if it matters.
//
// If the recipient is unreachable and another member becomes the leader, RequestLeader returns
// raft.ErrLeadershipLost. The handler may have run, so the request is not sent to the new leader. A
// member that has learned of its removal returns [ErrRemoved] instead of waiting for a leader.
func (n *Node) RequestLeader(ctx context.Context, body []byte) ([]byte, error) {
	leader, err := n.awaitLeader(ctx)
	if err != nil {
		return nil, err
	}
	if leader == n.cfg.ID {
		return n.Request(ctx, leader, body)
	}
	return n.requestLeader(ctx, leader, frameUser, body)
}

// Notify sends body to the OnNotify handler of a member, which may be this one. It does not block
// or retry, so the message may be lost.
func (n *Node) Notify(to raft.MemberID, body []byte) error {
	switch {
	case to == n.cfg.ID:
		if n.cfg.OnNotify != nil {
			go n.userNotify(to, append([]byte(nil), body...))
		}
		return nil
	case n.cfg.Transport == nil:
		return errNoTransport
	}
	return n.cfg.Transport.Notify(to, framed(frameUser, body))
}

// awaitLeader waits until a leader is known and returns its ID.
func (n *Node) awaitLeader(ctx context.Context) (raft.MemberID, error) {
	if id := n.view.Load().soft.Leader; id != 0 {
		return id, nil
	}
	events, unsubscribe := n.Events()
	defer unsubscribe()
	for {
		select {
		case _, ok := <-events:
			if !ok {
				return 0, ErrStopped
			}
			// Events lag behind the view, so the first event may still name a former leader.
			soft := n.view.Load().soft
			if soft.Leader != 0 {
				return soft.Leader, nil
			}
			if soft.Removed {
				return 0, fmt.Errorf("%w: %w", ErrRemoved, &NotLeaderError{})
			}
		case <-ctx.Done():
			return 0, fmt.Errorf("stopped waiting for a leader: %w", errors.Join(&NotLeaderError{}, ctx.Err()))
		case <-n.halted:
			return 0, ErrStopped
		}
	}
}

// userRequest runs Config.OnRequest. A panic fails only the request, as in net/http. Otherwise the
// retries of one request could stop every member.
func (n *Node) userRequest(ctx context.Context, from raft.MemberID, body []byte) (_ []byte, err error) {
	if n.cfg.OnRequest == nil {
		return nil, transport.ErrNoHandler
	}
	defer func() {
		if value := recover(); value != nil {
			n.cfg.Logger.Error("Config.OnRequest panicked", "from", from, "error", panicError(value))
			err = fmt.Errorf("%w: %v", errHandlerPanicked, value)
		}
	}()
	return n.cfg.OnRequest(ctx, from, body)
}

// userNotify runs Config.OnNotify. A panic loses only the message.
func (n *Node) userNotify(from raft.MemberID, body []byte) {
	defer n.haltOnPanic() // for the logger
	defer func() {
		if value := recover(); value != nil {
			n.cfg.Logger.Error("Config.OnNotify panicked", "from", from, "error", panicError(value))
		}
	}()
	n.cfg.OnNotify(from, body)
}

// Requested implements transport.MessageHandler.
func (h handler) Requested(ctx context.Context, from raft.MemberID, body []byte) (_ []byte, err error) {
	defer h.failOnPanic(&err)
	if len(body) == 0 {
		return nil, errFrame
	}
	switch kind, body := frameKind(body[0]), body[1:]; kind {
	case frameUser:
		return h.n.userRequest(ctx, from, body)
	case frameChunk:
		return h.n.snapshotReceiver.handleChunk(from, body)
	case frameAnnounce:
		return h.n.handleAnnouncement(ctx, body)
	case frameMemberOp:
		return h.n.handleOp(ctx, from, body)
	case frameProposal:
		return h.n.handleProposal(ctx, from, body)
	case frameConflict:
		h.n.handleConflict(from)
		return nil, nil
	case frameProbe:
		return nil, nil
	default:
		return nil, fmt.Errorf("%w: unknown kind %d", errFrame, kind)
	}
}

// Notified implements transport.MessageHandler.
func (h handler) Notified(from raft.MemberID, body []byte) {
	if len(body) > 0 && frameKind(body[0]) == frameUser && h.n.cfg.OnNotify != nil {
		h.n.userNotify(from, body[1:])
	}
}
