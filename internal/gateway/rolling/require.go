package rolling

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/shard"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/pkg/client"
)

// RequireJobRecords fails if the cluster cannot serve v, which is a verb for job records.
func RequireJobRecords(ctx context.Context, op *client.Operator, v *verb.Spec, name string) error {
	recording, err := probeJobRecords(ctx, op, name)
	switch {
	case isUnknownField(err):
		return lacksVerb(v)
	case rejectsOnlyProbe(err):
		return nil
	case err != nil, recording, v.Access == verb.Read:
		return err
	}
	return RequireRecordFormats(ctx, op, v.Name)
}

// RequireUnmarkByTime fails if the cluster cannot serve lock.unmark with by_time.
func RequireUnmarkByTime(ctx context.Context, op *client.Operator, name string) error {
	const feature = "lock.unmark with by_time"
	recording, err := probeJobRecords(ctx, op, name)
	switch {
	case isUnknownField(err): // the leader would reject the request with the same error
		return explainUnknownField(err, feature)
	case rejectsOnlyProbe(err):
		return nil
	case err != nil, recording:
		return err
	}
	return RequireRecordFormats(ctx, op, feature)
}

// explainUnknownField keeps the code, the reason and the start of the message, which callers match.
func explainUnknownField(err error, feature string) error {
	e, _ := errors.AsType[*client.Error](err)
	explained := *e
	explained.Message = "unknown field by_time: the leader does not support " + feature +
		", which is unavailable " + verb.UntilFinished
	return &explained
}

// probeJobRecords requires only read permission for the job's name.
func probeJobRecords(ctx context.Context, op *client.Operator, name string) (recording bool, err error) {
	probe := &coorddv1.LockOnceRequest{Key: verb.ProbeKey, ByTime: proto.Bool(false)}
	var reply coorddv1.LockOnceReply
	err = op.Ask(ctx, verb.LockOnce.Name, name, probe, &reply)
	return reply.GetRecording(), err
}

// RequireShardRecords fails unless all members support v, which is a command for shard records.
func RequireShardRecords(ctx context.Context, op *client.Operator, v *verb.Spec) error {
	lacks, err := lacksRecordFormats(ctx, op)
	if lacks {
		return leaderTooOld(unavailable(v.Name))
	}
	return err
}

// RequireQuotas fails if the cluster cannot serve v, which is an operator verb for quotas.
func RequireQuotas(ctx context.Context, op *client.Operator, v *verb.Spec) error {
	err := Read(ctx, op, verb.QuotaGet, "", new(coorddv1.QuotaGetRequest), new(coorddv1.QuotaGetReply))
	if e, ok := errors.AsType[*client.Error](err); ok && e.Details.GetReason() == verb.ReasonLeaderTooOld {
		return lacksVerb(v)
	}
	if err != nil && !lacksPermission(err) { // a denied user may still be permitted to send v
		return err
	}
	if v.Access == verb.Read {
		return nil
	}
	return RequireRecordFormats(ctx, op, v.Name)
}

// RequireRecordFormats fails with BUSY if the cluster lacks the formats of release 0.4.0. The leader
// would return the same error, but the client would retry the request until its timeout.
func RequireRecordFormats(ctx context.Context, op *client.Operator, feature string) error {
	lacks, err := lacksRecordFormats(ctx, op)
	if lacks {
		return clientError(coorddv1.NewError(coorddv1.CodeBusy, unavailable(feature)))
	}
	return err
}

// lacksRecordFormats reports whether the cluster is known to lack the formats of release 0.4.0. That
// release added job records, shard records and quotas, so a probe for one of them covers all.
func lacksRecordFormats(ctx context.Context, op *client.Operator) (bool, error) {
	var reply coorddv1.LockListReply
	err := op.Ask(ctx, verb.LockList.Name, "", &coorddv1.LockListRequest{Prefix: shard.Root, PageSize: 1}, &reply)
	if rejectsOnlyProbe(err) {
		return false, nil
	}
	return err == nil && !reply.GetShardRecords(), err
}

// rejectsOnlyProbe reports whether the request may succeed although its probe failed.
func rejectsOnlyProbe(err error) bool {
	return lacksPermission(err) || errors.Is(err, client.ErrQuota)
}

// lacksVerb returns the error for a leader without v. A command also needs a newer format.
func lacksVerb(v *verb.Spec) error {
	if v.Access == verb.Read {
		return tooOld(v.Name)
	}
	return leaderTooOld(fmt.Sprintf("the leader does not support %s, which is unavailable %s", v.Name, verb.UntilFinished))
}

func unavailable(feature string) string { return feature + " is unavailable " + verb.UntilFinished }
