package rolling

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/callopt"
	"github.com/coordd/coordd/internal/protocol/retry"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/protocol/version"
	"github.com/coordd/coordd/pkg/client"
)

// subscriptionTime allows for a new leader of release 0.4.0, which subscribes to id.list first.
const subscriptionTime = 200 * time.Millisecond

// Read is like [client.Operator.Ask], but fails immediately and with a clear error if the leader is
// too old for the request. Read sends a probe only after the request has failed.
func Read(ctx context.Context, op *client.Operator, v *verb.Spec, name string, in, out proto.Message) error {
	if v.Scope != verb.Client || v.Since < version.V030 || announced(op, v.Since) {
		return Send(ctx, op, v, name, in, out)
	}
	if v != verb.JobGet {
		return readNewVerb(ctx, op, v, name, in, out)
	}
	// The NATS server of an old node denies job.get, and a user with `names` may not send id.list.
	if served, err := sendIfServed(ctx, op, v, name, in, out); served && !lacksPermission(err) {
		return err
	}
	if err := requireJobRecords(ctx, op, v, name); err != nil {
		return err
	}
	return Send(ctx, op, v, name, in, out)
}

// Send is like [Read] for a verb that the cluster is known to have. The leader may still lack a field.
func Send(ctx context.Context, op *client.Operator, v *verb.Spec, name string, in, out proto.Message) error {
	err := op.Ask(ctx, v.Name, name, in, out)
	if err == nil || !isUnknownField(err) {
		return err
	}
	if _, ok := in.(*coorddv1.JobListRequest); ok {
		return tooOld("filtering jobs by state")
	}
	if _, ok := in.(*coorddv1.ShardListRequest); ok {
		return tooOld("filtering shard groups by state")
	}
	if _, ok := in.(*coorddv1.TotalsRequest); ok {
		return tooOld("health in totals")
	}
	if once, ok := in.(*coorddv1.LockOnceRequest); ok && once.ByTime != nil {
		return tooOld("by_time")
	}
	if list, ok := in.(*coorddv1.LockListRequest); ok && list.CollapseShards {
		return tooOld("collapse_shards")
	}
	if search, ok := in.(interface{ GetContains() string }); ok && search.GetContains() != "" {
		return tooOld("substring search")
	}
	return err
}

func isUnknownField(err error) bool {
	e, ok := errors.AsType[*client.Error](err)
	return ok && verb.IsUnknownField(e.Code, e.Message, e.Details)
}

// sendIfServed is like Send, but does not wait for a leader.
func sendIfServed(
	ctx context.Context, op *client.Operator, v *verb.Spec, name string, in, out proto.Message,
) (served bool, err error) {
	var noResponders atomic.Bool
	failFast := func() bool { noResponders.Store(true); return true }
	noRetry := callopt.With(ctx, func(o *callopt.Options) { o.FailFast = failFast })
	err = Send(noRetry, op, v, name, in, out)
	return !noResponders.Load() || !errors.Is(err, client.ErrNoLeader), err
}

// readNewVerb distinguishes an old leader from no leader. NATS reports "no responders" for both,
// but an old leader serves id.list.
func readNewVerb(ctx context.Context, op *client.Operator, v *verb.Spec, name string, in, out proto.Message) error {
	for range 2 { // the second round rules out a leader that had only just been elected
		if served, err := sendIfServed(ctx, op, v, name, in, out); served {
			return err
		}
		err := op.Ask(ctx, verb.IDList.Name, "",
			&coorddv1.SequenceListRequest{PageSize: 1}, new(coorddv1.SequenceListReply))
		if lacksPermission(err) {
			return Send(ctx, op, v, name, in, out)
		} else if err != nil {
			return err
		}
	}
	select {
	case <-time.After(subscriptionTime):
	case <-ctx.Done(): // the next request reports the cause
	}
	if served, err := sendIfServed(ctx, op, v, name, in, out); served {
		return err
	}
	return tooOld(v.Name)
}

// tooOld returns the error for a feature that needs only a newer leader.
func tooOld(feature string) error {
	return leaderTooOld(fmt.Sprintf("the leader does not support %s: upgrade all nodes first", feature))
}

func leaderTooOld(message string) error {
	return clientError(verb.WithReason(coorddv1.NewError(coorddv1.CodeBadRequest, message), verb.ReasonLeaderTooOld))
}

func clientError(e *coorddv1.Error) error {
	return &client.Error{
		Code: e.Code, Number: int(e.Number), Message: e.Message, Retryable: e.Retryable, Details: e.Details,
	}
}

// lacksPermission excludes a rejected login, which also matches client.ErrDenied.
func lacksPermission(err error) bool {
	return errors.Is(err, client.ErrDenied) && retry.ClassOf(err) != retry.Login
}
