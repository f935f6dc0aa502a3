package cli

import (
	"context"
	"errors"
	"fmt"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/callopt"
	"github.com/coordd/coordd/internal/protocol/health"
	"github.com/coordd/coordd/pkg/client"
)

// testWriteTimeout leaves the leader time to respond after its longest wait.
const testWriteTimeout = health.MaxDelay + health.MaxDelay/2

// membership is what a command knows before it stops or changes a member.
type membership struct {
	list   *coorddv1.MemberListReply
	nodes  []*coorddv1.NodeStatus // the most current one comes first
	health *health.Cluster
}

// observeMembership lists the members, which proves that the leader has a quorum, and assesses them.
func observeMembership(ctx context.Context, o *client.Operator) (*membership, error) {
	list, err := o.Members(ctx)
	if err != nil {
		return nil, err
	}
	if leader := leaderName(list); leader != "" {
		if _, err := requestTestWrite(ctx, o, leader); err != nil {
			return nil, err
		}
	}
	nodes, err := o.Nodes(ctx)
	if err != nil {
		return nil, err
	}
	return &membership{list: list, nodes: nodes, health: health.Assess(nodes)}, nil
}

// requestTestWrite makes the leader's status show the members that cannot store an entry. The status
// is nil if the leader's release or the user's permissions do not allow the test.
func requestTestWrite(ctx context.Context, o *client.Operator, leader string) (*coorddv1.NodeStatus, error) {
	limited, cancel := context.WithTimeout(ctx, testWriteTimeout)
	defer cancel()
	status, err := o.Node(callopt.With(limited, func(call *callopt.Options) { call.TestWrite = true }), leader)
	switch code := codeOf(err); {
	case err == nil:
		return status, nil
	case code == coorddv1.CodeBadRequest, code == coorddv1.CodeDenied:
		return nil, nil
	case ctx.Err() != nil:
		return nil, err
	}
	exit := exitError
	if errors.Is(err, client.ErrNoLeader) {
		exit = exitUnreachable
	}
	return nil, &failure{exit: exit, code: coorddv1.CodeBusy,
		err: waitErrorf("leader %s did not test the members: %v", leader, err)}
}

// checkRemovalForOldLeader applies the leader's check on behalf of a leader up to release 0.4.0, whose
// own check ignores disk space and NATS. If the members cannot be observed, that leader decides.
func checkRemovalForOldLeader(ctx context.Context, o *client.Operator, operation, name string) error {
	limited, cancel := context.WithTimeout(ctx, testWriteTimeout)
	defer cancel()
	if !hasOldLeader(limited, o) {
		return nil
	}
	var rejection error
	_ = retry(limited, func() (retryable bool, _ error) {
		nodes, err := o.Nodes(limited)
		if err != nil || limited.Err() != nil { // an interrupted request would hide healthy members
			return false, err
		}
		rejection = health.Assess(nodes).CheckRemove(name)
		return true, rejection
	})
	if rejection == nil {
		return nil
	}
	return &failure{exit: exitError, code: coorddv1.CodeLastVoter,
		err: fmt.Errorf("cannot %s %q: %w%s", operation, name, rejection, codeSuffix(coorddv1.CodeLastVoter))}
}

// hasOldLeader reports whether the leader is known to run a release up to 0.4.0.
func hasOldLeader(ctx context.Context, o *client.Operator) bool {
	list, err := o.Members(ctx)
	leader := leaderName(list)
	if err != nil || leader == "" {
		return false
	}
	status, err := o.Node(ctx, leader)
	return err == nil && status.GetUpgrade() == nil
}
