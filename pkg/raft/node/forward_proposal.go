package node

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport"
)

// maxForwardBytes leaves room for a proposalHeader in one request.
const maxForwardBytes = 1023 << 10

// Forward is like Propose, but works on any member. A follower sends the command to the leader,
// waits until its own state machine has applied the entry, and returns that result. One call never
// executes the command twice. data must not exceed 1,023 KiB or the leader's entry limit.
//
// Until the context is done, Forward waits for a leader, and retries if the recipient rejects the
// command because leadership is changing.
//
// [NotLeaderError], raft.ErrBusy, raft.ErrTooLarge, [ErrRemoved] and [ErrStopped] mean that the
// command was not executed, even if the error also matches the context's error. If the leader's
// release cannot receive proposals, the error matches [NotLeaderError] and errors.ErrUnsupported.
//
// Otherwise, raft.ErrLeadershipLost and the context's error mean that the command may have been
// executed, or may still be. If Result.Index is set despite such an error, the entry is committed
// and only its result is missing, for example because this member received the entry in a snapshot.
func (n *Node) Forward(ctx context.Context, data []byte) (Result, error) {
	if len(data) > maxForwardBytes {
		return Result{}, fmt.Errorf("%w: %d bytes exceeds the limit of %d for a forwarded proposal",
			raft.ErrTooLarge, len(data), maxForwardBytes)
	}
	if err := ctx.Err(); err != nil {
		return Result{}, fmt.Errorf("failed to propose: %w", err)
	}
	for {
		if _, err := n.awaitLeader(ctx); err != nil {
			return Result{}, err
		}
		result, err := n.forwardOnce(ctx, data)
		leaderChanging := errors.Is(err, raft.ErrNotLeader) || errors.Is(err, raft.ErrTransferring)
		if !leaderChanging || errors.Is(err, errors.ErrUnsupported) {
			return result, err
		}
		if waitErr := n.waitHeartbeat(ctx); waitErr != nil {
			return Result{}, fmt.Errorf("%w: %w", err, waitErr)
		}
	}
}

// forwardOnce proposes a command through the current leader.
func (n *Node) forwardOnce(ctx context.Context, data []byte) (Result, error) {
	soft := n.view.Load().soft
	switch {
	case n.stopping.Load() || n.Err() != nil:
		return Result{}, ErrStopped
	case soft.Removed:
		return Result{}, ErrRemoved
	case soft.Leader == 0:
		return Result{}, &NotLeaderError{}
	case soft.Leader == n.cfg.ID:
		return n.Propose(ctx, data)
	}
	if err := n.checkForwardSupport(ctx, soft.Leader, soft.Term); err != nil {
		return Result{}, err
	}
	// This member may apply the entry before the response arrives.
	results, stopWatching := n.apply.forwarded.watch(data)
	defer stopWatching()
	result, err := n.sendProposal(ctx, soft.Leader, soft.Term, data)
	if err != nil {
		return Result{}, err
	}
	result.Value, err = n.awaitResult(ctx, results, result.Index)
	if err != nil {
		return result, unknownOutcome(ctx,
			fmt.Sprintf("entry %d is committed, but its result is unavailable: %v", result.Index, err))
	}
	return result, nil
}

// checkForwardSupport sends an empty frame once per term. An old release's rejection of the
// proposal itself would prove nothing: the leader may have executed the first attempt and been
// downgraded before the transport's retry.
func (n *Node) checkForwardSupport(ctx context.Context, leader raft.MemberID, term uint64) error {
	if n.sentProposals.supportedTerm.Load() == term {
		return nil
	}
	_, err := n.requestLeader(ctx, leader, frameProposal, nil)
	if _, ok := errors.AsType[*transport.RemoteError](err); ok {
		return fmt.Errorf("proposal was not executed: %w: the leader's release does not accept forwarded proposals; "+
			"upgrade the leader or propose there (%w)", errors.ErrUnsupported, n.notLeader())
	}
	if err != nil {
		return fmt.Errorf("proposal was not sent (%v): %w", err, n.notLeader())
	}
	n.sentProposals.supportedTerm.Store(term)
	return nil
}

// sendProposal returns the index and term at which the leader committed the command.
func (n *Node) sendProposal(ctx context.Context, leader raft.MemberID, term uint64, data []byte) (Result, error) {
	header := n.sentProposals.begin(term)
	defer n.sentProposals.finish(header.Sequence)
	body, err := binary.Append(nil, binary.BigEndian, header)
	if err != nil {
		return Result{}, fmt.Errorf("failed to encode the proposal: %w", err)
	}
	var response proposalResponse
	encoded, err := n.requestLeader(ctx, leader, frameProposal, append(body, data...))
	if err == nil {
		err = json.Unmarshal(encoded, &response)
	}
	if err != nil {
		return Result{}, unknownOutcome(ctx, fmt.Sprintf("forwarded proposal may have been executed: %v", err))
	}
	if response.Index != 0 {
		return Result{Index: response.Index, Term: response.Term}, nil
	}
	for _, rejection := range proposalRejections {
		if rejection.code != response.Code {
			continue
		}
		cause := rejection.err
		if cause == raft.ErrNotLeader || cause == ErrStopped { // ErrStopped would refer to this node
			cause = n.notLeader()
		}
		text := fmt.Sprintf("member %s rejected the proposal: %s", leader, response.Text)
		return Result{}, &remoteError{text: text, err: cause}
	}
	return Result{}, unknownOutcome(ctx, "forwarded proposal may have been executed: "+response.Text)
}

// awaitResult returns the local state machine's result for a committed entry.
func (n *Node) awaitResult(ctx context.Context, results *appliedResult, index uint64) (any, error) {
	ctx, cancel := n.cancelWhen(ctx, ErrRemoved, func(context.Context) bool {
		return n.view.Load().soft.Removed && n.commit.Load() < index
	})
	defer cancel()
	err := n.requestCommitIndex(ctx, index)
	if err == nil {
		err = n.WaitApplied(ctx, index)
	}
	if err != nil {
		return nil, cmp.Or(context.Cause(ctx), err)
	}
	value, ok := results.find(index)
	if !ok {
		return nil, errors.New("this member received the entry in a snapshot")
	}
	return value, nil
}

// requestCommitIndex makes an idle leader report that index is committed before the next heartbeat.
// A read has that effect, but only for entries that this member has acknowledged.
func (n *Node) requestCommitIndex(ctx context.Context, index uint64) error {
	if n.commit.Load() >= index {
		return nil
	}
	err := n.await(ctx, func() bool {
		acknowledged := n.loop.soft.Last >= index && len(n.loop.disk.pending) == 0
		return acknowledged || n.loop.soft.Commit >= index
	})
	if err == nil && n.commit.Load() < index {
		n.SubmitRead(func(uint64, error) {}) // if the read fails, the heartbeat reports the index
	}
	return err
}

// unknownOutcome returns the error for a proposal that may have been executed. The reason is only
// text, because a wrapped error or a context's cause could match one that means "not executed".
func unknownOutcome(ctx context.Context, reason string) error {
	return &remoteError{text: reason, err: cmp.Or(ctx.Err(), raft.ErrLeadershipLost)}
}

// proposalResponse is the response to a frameProposal. Index is set on success. An error without a
// code from proposalRejections has an unknown outcome.
type proposalResponse struct {
	Index uint64 `json:"index,omitempty"`
	Term  uint64 `json:"term,omitempty"`
	Code  string `json:"code,omitempty"`
	Text  string `json:"text,omitempty"`
}

// proposalRejections lists the errors that mean "not executed". The first match applies.
var proposalRejections = []struct {
	code string
	err  error
}{
	{"not-leader", raft.ErrNotLeader}, {"stopped", ErrStopped}, {"transferring", errTransferring},
	{"busy", raft.ErrBusy}, {"too-large", raft.ErrTooLarge}, {"removed", ErrRemoved},
}

// handleProposal handles a frameProposal, which is a proposalHeader followed by the command.
func (n *Node) handleProposal(ctx context.Context, from raft.MemberID, body []byte) ([]byte, error) {
	if len(body) == 0 {
		return nil, nil // see checkForwardSupport
	}
	var header proposalHeader
	size, err := binary.Decode(body, binary.BigEndian, &header)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errFrame, err)
	}
	result, err := n.executeProposal(ctx, from, header, body[size:])
	if err == nil {
		return json.Marshal(proposalResponse{Index: result.Index, Term: result.Term})
	}
	response := proposalResponse{Text: err.Error()}
	for _, rejection := range proposalRejections {
		if errors.Is(err, rejection.err) {
			response.Code = rejection.code
			break
		}
	}
	return json.Marshal(response)
}

func (n *Node) executeProposal(ctx context.Context, from raft.MemberID, h proposalHeader, data []byte) (Result, error) {
	// This check comes first, because the rejection of a duplicate must not claim "not executed".
	if !n.receivedProposals.admit(h) {
		return Result{}, errors.New("the leader cannot rule out an earlier delivery of the request")
	}
	if _, listed := n.view.Load().config.Member(from); !listed {
		return Result{}, ErrRemoved
	}
	return n.Propose(ctx, data)
}
