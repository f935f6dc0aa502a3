package handler

import (
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/service/policy"
)

func init() {
	bindCommand(verb.LockDone, machine.KindLockDone, buildDone, replyDone)
	bindCommand(verb.LockFail, machine.KindLockFail, buildFail, replyRelease)
	bindCommand(verb.LockUnmark, machine.KindLockUnmark, buildUnmark, replyUnmark)
	bindRead(verb.LockOnce, readOnce)
	bindScan(verb.LockMarks, readMarks)
}

// readOnce returns the job status for a key. If the caller is about to start the job, readOnce also
// verifies that its completion can be recorded.
func readOnce(op operation, v machine.Reader, r *coorddv1.LockOnceRequest) (*coorddv1.LockOnceReply, *coorddv1.Error) {
	clock := readClock(op.node, op.now, v.Clock())
	key, warning, bad := jobKey(r, clock)
	if bad != nil {
		return nil, bad
	}
	keep, bad := keepOf(key, r.Keep)
	if bad != nil {
		return nil, bad
	}
	status := policy.LookUpRun(v, policy.RunQuery{
		Namespace:    op.ns,
		Name:         op.name,
		Key:          key,
		FromSchedule: r.Cron != "",
		ByTime:       r.ByTime,
	})
	m := &coorddv1.LockOnceReply{
		Index:     v.Index(),
		Key:       status.Key,
		FirstKey:  status.FirstKey,
		Warning:   warning,
		Recording: v.JobsEnabled(),
	}
	run := machine.ParseRun(key)
	if run.Scheduled() {
		m.ScheduledAt = wallTime(run.Time)
	}
	m.Warning = joinWarnings(m.Warning, offScheduleWarning(r, run, clock))
	if status.Done {
		m.Mark = markMessage(&status.Mark, op.now)
		return m, nil
	}
	if status.OtherKey != "" {
		m.Warning = joinWarnings(m.Warning, repeatedTimeWarning(status.OtherKey))
	}
	if r.Fence != 0 {
		if bad := checkFailure(v.CheckJobStart(op.ns, op.name, r.Fence)); bad != nil {
			return nil, bad
		}
		if !op.node.Supports(machine.KindLockDone) {
			return nil, NeedsUpgrade(op.verb)
		}
	}
	l, _ := v.LockRef(op.ns, op.name)
	if h := l.Holders(); len(h) == 1 && !h[0].Delayed &&
		machine.SameRun(h[0].Metadata[coorddv1.OnceMetadata], key, r.GetByTime()) {
		m.Running = holder(&h[0], op.now)
	}
	if startsJob(r, m) {
		if bad := checkLateStart(op, v, r, m, clock.wall.UnixNano(), keep); bad != nil {
			return nil, bad
		}
	}
	return m, nil
}

func wallTime(unixNano int64) *timestamppb.Timestamp { return timestamppb.New(time.Unix(0, unixNano)) }

func markMessage(k *machine.Mark, now int64) *coorddv1.Mark {
	return &coorddv1.Mark{Name: k.Name, Key: k.Key, Owner: k.Owner, Session: k.Session, Fence: k.Fence,
		DoneAt: wallTime(k.Wall), ExpiresIn: durationOf(max(0, k.Until-now))}
}

func readMarks(op operation, v machine.Reader, r *coorddv1.LockMarksRequest) (*coorddv1.LockMarksReply, *coorddv1.Error) {
	p, bad := op.page(r.Prefix, r.PageSize, r.PageToken)
	if bad != nil {
		return nil, bad
	}
	m := &coorddv1.LockMarksReply{Index: v.Index()}
	m.Marks, m.NextPageToken = paginate(&p, v.Marks(op.ns, p.prefix, p.after, p.size+1),
		func(k *machine.Mark) *coorddv1.Mark { return markMessage(k, op.now) }, (*machine.Mark).Place)
	return m, nil
}

func buildDone(_ operation, m *coorddv1.LockDoneRequest) (machine.Body, *coorddv1.Error) {
	if m.Fence == 0 {
		return nil, BadRequest("fence is required; use the fencing token from the grant")
	}
	keep, bad := keepOf(m.Key, m.Keep)
	if bad != nil {
		return nil, bad
	}
	return &machine.Done{Fence: m.Fence, Key: m.Key, Keep: keep}, badRequestIf(machine.CheckKey(m.Key))
}

func replyDone(_ operation, r *machine.Reply) *coorddv1.LockDoneReply {
	return &coorddv1.LockDoneReply{Index: r.Index, Fence: r.Lock.Fence}
}

func buildFail(_ operation, m *coorddv1.LockFailRequest) (machine.Body, *coorddv1.Error) {
	if m.Fence == 0 {
		return nil, BadRequest("fence is required; use the fencing token from the grant")
	}
	return &machine.Fail{
		Fence:       m.Fence,
		HasExitCode: m.ExitCode != nil,
		ExitCode:    int64(m.GetExitCode()),
		Reason:      machine.TruncateJobReason(m.Reason),
	}, nil
}

func buildUnmark(_ operation, m *coorddv1.LockUnmarkRequest) (machine.Body, *coorddv1.Error) {
	body := &machine.Unmark{Key: m.Key, ByTime: m.ByTime && machine.ParseRun(m.Key).Cron}
	switch {
	case !m.All:
		return body, badRequestIf(machine.CheckKey(m.Key))
	case m.Key != "":
		return nil, BadRequest("key and all are mutually exclusive")
	}
	return body, nil
}

func replyUnmark(_ operation, r *machine.Reply) *coorddv1.LockUnmarkReply {
	return &coorddv1.LockUnmarkReply{Index: r.Index, Deleted: r.Lock.Entries}
}
