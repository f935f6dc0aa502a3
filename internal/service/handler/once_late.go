package handler

import (
	"fmt"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/service/policy"
	"github.com/coordd/coordd/internal/service/schedule"
)

// startsJob reports whether the caller acts on a response without a mark. Other requests only read
// the status or resolve a key, and a start that finds its run in progress checks again later.
func startsJob(r *coorddv1.LockOnceRequest, reply *coorddv1.LockOnceReply) bool {
	resolvesKey := r.Cron != "" && r.Keep == nil
	return r.Fence != 0 || r.Elapsed != nil && reply.Running == nil && !resolvesKey
}

// checkLateStart keeps a start from repeating a run whose mark has expired. It adds that mark to the
// reply, or returns an error if the job's record cannot show whether the run was completed. A start
// without elapsed gets a warning instead of that error, because clients up to 0.4.0 send the same
// request for a backfill.
func checkLateStart(
	op operation, v machine.Reader, r *coorddv1.LockOnceRequest, reply *coorddv1.LockOnceReply, wall, keep int64,
) *coorddv1.Error {
	run := machine.ParseRun(reply.Key)
	record, _ := v.JobRecord(op.ns, op.name)
	// Python and JavaScript clients up to 0.4.0 start a job without stating its retention.
	if last := record.LastSuccess; r.Keep == nil && last != nil && run.Scheduled() {
		other := machine.ParseRun(last.Key)
		if k, ok := v.Mark(op.ns, op.name, last.Key); ok && other.Length == run.Length && other.Cron == run.Cron {
			keep = max(k.Until-op.now+wall-k.Wall, run.Length)
		}
	}
	start := policy.LateStart{
		Key:       reply.Key,
		ByTime:    r.GetByTime(),
		Now:       wall,
		Keep:      keep,
		Waited:    min(int64(r.Elapsed.AsDuration()), machine.MaxKeep),
		HasWaited: r.Elapsed != nil,
		Earliest:  earliestStart(run),
	}
	completion, known := start.Recall(&record)
	switch {
	case !known && !start.HasWaited:
		reply.Warning = joinWarnings(reply.Warning,
			"the job runs, but may repeat a completed run whose mark has expired or was deleted")
	case !known:
		return verb.WithReason(Errorf(coorddv1.CodeRequestStale,
			"job %q was not started: the start is later than marks are kept (%v), so the run may be complete; "+
				"to run it anyway, start it again with its key and a retention (keep, --once-keep) above its age",
			reply.Key, time.Duration(keep).Round(time.Second)), verb.ReasonMarkMayHaveExpired)
	case completion != nil:
		reply.Mark = markMessage(&machine.Mark{
			Name:  op.name,
			Key:   reply.Key,
			Owner: completion.Owner,
			Fence: completion.Fence,
			Wall:  completion.Wall,
		}, op.now)
		reply.Running = nil
		reply.Warning = joinWarnings(reply.Warning,
			fmt.Sprintf("the run was completed at %s, and its mark has expired since; keep marks for longer than a "+
				"start waits (keep, --once-keep), or repeat the run with its key and a retention above its age",
				clockText(time.Unix(0, completion.Wall))))
	}
	return nil
}

// earliestStart returns the first time on the leader's clock at which a caller can get the run's key,
// or 0 if the run has no schedule.
func earliestStart(run machine.ScheduledRun) int64 {
	switch {
	case run.Cron:
		return run.Time - int64(maxCallerSkew+schedule.MaxEarly)
	case run.Scheduled():
		return run.Time - int64(leadOf(time.Duration(run.Length)))
	}
	return 0
}
