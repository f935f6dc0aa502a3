package rolling

import (
	"context"
	"errors"
	"fmt"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/callopt"
	"github.com/coordd/coordd/internal/protocol/shard"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/protocol/version"
	"github.com/coordd/coordd/pkg/client"
)

// Require fails if the cluster cannot serve v, a request for which would otherwise time out. [Read]
// checks the reads of a namespace instead. name is the name in the request's subject.
func Require(ctx context.Context, op *client.Operator, v *verb.Spec, name string) error {
	if announced(op, v.Since) || v.Access == verb.Read && !v.ForOperators() {
		return nil
	}
	if v.Since >= version.V060 {
		return requireAnnouncement(ctx, op, v)
	}
	// Leaders up to 0.5.0 announce no version. This list is complete, and needs no later verb.
	switch v {
	case verb.JobForget, verb.LockFail:
		return requireJobRecords(ctx, op, v, name)
	case verb.ShardReport, verb.ShardForget:
		return requireShardRecords(ctx, op, v)
	case verb.QuotaList, verb.QuotaSet, verb.FenceAdvance:
		return requireQuotas(ctx, op, v)
	}
	return nil
}

// announced reports whether the leader has announced a version limit of at least since.
func announced(op *client.Operator, since uint32) bool { return verb.AnnouncedTo(op) >= since }

// requireAnnouncement requests the version limit with quota.get, which no rate limit rejects.
func requireAnnouncement(ctx context.Context, op *client.Operator, v *verb.Spec) error {
	served, err := probeQuotas(ctx, op, v)
	if served && !announced(op, v.Since) {
		return clientError(coorddv1.NewError(coorddv1.CodeBusy, unavailable(v.Name)))
	}
	return err
}

// requireJobRecords fails if the cluster cannot serve v, which is a verb for job records.
func requireJobRecords(ctx context.Context, op *client.Operator, v *verb.Spec, name string) error {
	probeCtx := ctx
	if v.Upkeep { // the rate limit must not reject a release through its probe
		probeCtx = callopt.With(ctx, func(o *callopt.Options) { o.Upkeep = true })
	}
	recording, err := probeJobRecords(probeCtx, op, name)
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
	probe := &coorddv1.LockOnceRequest{Key: verb.ProbeKey, ByTime: new(false)}
	var reply coorddv1.LockOnceReply
	err = op.Ask(ctx, verb.LockOnce.Name, name, probe, &reply)
	return reply.GetRecording(), err
}

// requireShardRecords fails unless all members support v, which is a command for shard records.
func requireShardRecords(ctx context.Context, op *client.Operator, v *verb.Spec) error {
	lacks, err := lacksRecordFormats(ctx, op)
	if lacks {
		return leaderTooOld(unavailable(v.Name))
	}
	return err
}

// requireQuotas fails if the cluster cannot serve v, which is an operator verb for quotas.
func requireQuotas(ctx context.Context, op *client.Operator, v *verb.Spec) error {
	if _, err := probeQuotas(ctx, op, v); err != nil || v.Access == verb.Read {
		return err
	}
	return RequireRecordFormats(ctx, op, v.Name)
}

// probeQuotas sends quota.get before a request for v.
func probeQuotas(ctx context.Context, op *client.Operator, v *verb.Spec) (served bool, err error) {
	err = Read(ctx, op, verb.QuotaGet, "", new(coorddv1.QuotaGetRequest), new(coorddv1.QuotaGetReply))
	if e, ok := errors.AsType[*client.Error](err); ok && e.Details.GetReason() == verb.ReasonLeaderTooOld {
		return false, lacksVerb(v)
	}
	if lacksPermission(err) { // the user may still be permitted to send v
		return false, nil
	}
	return err == nil, err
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
	if announced(op, version.V040) {
		return false, nil
	}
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
