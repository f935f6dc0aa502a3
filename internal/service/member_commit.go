package service

import (
	"context"
	"reflect"
	"time"

	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/document"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/node"
)

// memberChange is a request that changes the record of one member.
type memberChange interface {
	proto.Message
	GetName() string
}

// bindChange registers a verb that changes a member. run receives a committed configuration.
func bindChange[Req memberChange](v *verb.Spec, timeout time.Duration,
	run func(context.Context, *leadership, *raft.Configuration, Req) (proto.Message, *coorddv1.Error)) {
	handle := func(ctx context.Context, r *leadership, m Req) (proto.Message, *coorddv1.Error) {
		changesMember := func(active, proposed *raft.Configuration) bool {
			before, _ := memberIn(active, m.GetName())
			after, _ := memberIn(proposed, m.GetName())
			return !reflect.DeepEqual(before, after)
		}
		return r.s.fromCommitted(ctx, v.Name+" "+document.Quote(m.GetName()), changesMember,
			func(c *raft.Configuration) (proto.Message, *coorddv1.Error) { return run(ctx, r, c, m) })
	}
	bindAdmin(v, timeout, hasMembers, handle)
}

// fromCommitted runs a configuration change so that only committed state confirms or denies it.
// related reports whether a pending change could be an earlier attempt of the request. Until such a
// change commits, neither the active nor the proposed configuration shows the outcome.
func (s *Service) fromCommitted(
	ctx context.Context, operation string, related func(active, proposed *raft.Configuration) bool,
	run func(committed *raft.Configuration) (proto.Message, *coorddv1.Error),
) (proto.Message, *coorddv1.Error) {
	st := s.node.Status()
	committed := &st.Active
	if st.Proposed != nil && related(&st.Active, st.Proposed) {
		if err := s.awaitProposed(ctx, &st); err != nil {
			return nil, s.adminError(operation, err)
		}
		// With a later configuration, a retry could revert the caller's next change.
		committed = st.Proposed
	}
	response, bad := run(committed)
	unknown := response == nil && bad == nil || bad.GetCode() == coorddv1.CodeTimeout
	provenByCommit := bad == nil && s.node.Status().ActiveIndex > st.ActiveIndex
	if unknown || provenByCommit {
		return response, bad
	}
	// The result comes from a read, and a deposed leader may have missed changes. A check before
	// run would block a change that restores the quorum.
	if err := s.confirmLeader(ctx, st.Term); err != nil {
		return nil, s.adminError(operation, err)
	}
	return response, bad
}

// awaitProposed waits until this leader has committed st.Proposed.
func (s *Service) awaitProposed(ctx context.Context, st *node.Status) error {
	var lost error
	err := s.awaitStatus(ctx, func(now *node.Status) bool {
		lost = checkLeads(now, st.Term)
		return lost != nil || now.ActiveIndex >= st.ProposedIndex
	})
	if err != nil {
		return err
	}
	return lost
}

// awaitStatus polls the node's status until done returns true, for at most changeTimeout.
func (s *Service) awaitStatus(ctx context.Context, done func(*node.Status) bool) error {
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	poll := time.NewTicker(changePollInterval)
	defer poll.Stop()
	for {
		if st := s.node.Status(); done(&st) {
			return nil
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-poll.C:
		}
	}
}

// confirmLeader returns nil once a quorum has confirmed that this node still leads in term.
func (s *Service) confirmLeader(ctx context.Context, term uint64) error {
	if err := s.afterBarrier(ctx, nil); err != nil {
		return err
	}
	st := s.node.Status()
	return checkLeads(&st, term) // a read barrier also succeeds on a follower
}

func checkLeads(st *node.Status, term uint64) error {
	if st.Leader != st.ID || st.Term != term {
		return raft.ErrLeadershipLost
	}
	return nil
}
