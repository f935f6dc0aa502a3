package gateway

import (
	"context"

	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/pkg/client"
)

// operatorRequest forwards an operator request.
func operatorRequest(c *call) error {
	run := func(ctx context.Context, op *client.Operator, v *verb.Spec, name string, in, out proto.Message) error {
		return op.Do(ctx, v.Name, name, in, out)
	}
	return c.forwardAsOperator(run)
}

// operate is like operatorRequest for a verb that has a dedicated client method.
func operate[In proto.Message, Out proto.Message](
	do func(op *client.Operator, ctx context.Context, name string, in In) (Out, error),
) func(*call) error {
	return func(c *call) error {
		run := func(ctx context.Context, op *client.Operator, _ *verb.Spec, name string, in, out proto.Message) error {
			r, err := do(op, ctx, name, in.(In))
			if err == nil {
				proto.Merge(out, r)
			}
			return err
		}
		return c.forwardAsOperator(run)
	}
}

func (c *call) forwardAsOperator(send sender) error {
	if c.r.Header.Get(keyHeader) != "" {
		return badRequest("%s is not supported for operator requests", keyHeader)
	}
	run := func(ctx context.Context, op *client.Operator, v *verb.Spec, name string, in, out proto.Message) error {
		return send(c.g.failFast(ctx), op, v, name, in, out)
	}
	return c.forward(run)
}

func members(
	op *client.Operator, ctx context.Context, _ string, _ *coorddv1.MemberListRequest,
) (*coorddv1.MemberListReply, error) {
	return op.Members(ctx)
}

func addMember(
	op *client.Operator, ctx context.Context, _ string, in *coorddv1.MemberAddRequest,
) (*coorddv1.MemberReply, error) {
	return op.AddMember(ctx, in)
}

func removeMember(
	op *client.Operator, ctx context.Context, _ string, in *coorddv1.MemberRequest,
) (*coorddv1.MemberReply, error) {
	return op.RemoveMember(ctx, in.GetName())
}

func replaceMember(
	op *client.Operator, ctx context.Context, _ string, in *coorddv1.MemberReplaceRequest,
) (*coorddv1.MemberReply, error) {
	return op.ReplaceMember(ctx, in)
}

func compact(
	op *client.Operator, ctx context.Context, _ string, in *coorddv1.SnapshotCompactRequest,
) (*coorddv1.SnapshotCompactReply, error) {
	return op.Compact(ctx, in)
}

func transfer(
	op *client.Operator, ctx context.Context, _ string, in *coorddv1.LeaderTransferRequest,
) (*coorddv1.LeaderTransferReply, error) {
	if in.GetCluster() != "" { // TransferLeadership has no cluster parameter
		list := &coorddv1.MemberListRequest{Cluster: in.GetCluster()}
		if err := op.Do(ctx, verb.MemberList.Name, "", list, new(coorddv1.MemberListReply)); err != nil {
			return nil, err
		}
	}
	return op.TransferLeadership(ctx, in.GetTo())
}
