package handler

import (
	"math"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/service/missed"
)

func init() {
	bindScan(verb.JobGet, readJob)
	bindCommand(verb.JobForget, machine.KindJobForget, noBody[*coorddv1.JobForgetRequest], replyForget)
}

var jobStates = map[machine.JobState]coorddv1.Job_State{
	machine.JobOK:      coorddv1.Job_OK,
	machine.JobRunning: coorddv1.Job_RUNNING,
	machine.JobFailed:  coorddv1.Job_FAILED,
	machine.JobOverdue: coorddv1.Job_OVERDUE,
}

var jobOutcomes = map[machine.JobOutcome]coorddv1.JobAttempt_Outcome{
	machine.OutcomeOK:     coorddv1.JobAttempt_OK,
	machine.OutcomeFailed: coorddv1.JobAttempt_FAILED,
	machine.OutcomeLost:   coorddv1.JobAttempt_LOST,
}

// wall returns the time that decides whether a job is overdue, in Unix nanoseconds. The time of the
// last log entry would not advance on the followers of an idle cluster.
func (op *operation) wall() int64 {
	now, _ := op.node.WallClock()
	return now.UnixNano()
}

func readJob(op operation, v machine.Reader, r *coorddv1.JobGetRequest) (*coorddv1.JobGetReply, *coorddv1.Error) {
	j := job{name: op.name}
	v.AscendMarks(op.ns, op.name, "", func(k *machine.Mark) bool {
		if k.Name != op.name {
			return false
		}
		j.add(k, runLimit(r.Runs))
		return true
	})
	m := &coorddv1.JobGetReply{Index: v.Index(), Now: op.now, Time: leaderTime(op, v), Recording: v.JobsEnabled()}
	found := jobMessage(op, v, &j, op.wall())
	if found.Record != nil || found.Completed > 0 || found.RunningKey != "" {
		m.Job = found
	}
	return m, nil
}

func replyForget(_ operation, r *machine.Reply) *coorddv1.JobForgetReply {
	return &coorddv1.JobForgetReply{Index: r.Index, Deleted: r.Lock.Entries > 0}
}

// jobState returns the state of a job. An unrecorded job is known only from its holder or its marks.
func jobState(v machine.Reader, ns, name string, wall int64) coorddv1.Job_State {
	if state := v.JobState(ns, name, wall); state != machine.JobUnknown {
		return jobStates[state]
	}
	if l, ok := v.LockRef(ns, name); ok && l.Metadata(coorddv1.OnceMetadata) != "" {
		return coorddv1.Job_RUNNING
	}
	return coorddv1.Job_OK
}

// matchesState reports whether a job passes the filters state and unhealthy.
func matchesState(r *coorddv1.JobListRequest, v machine.Reader, ns, name string, wall int64) bool {
	if r.State != coorddv1.Job_STATE_UNSPECIFIED && jobState(v, ns, name, wall) != r.State {
		return false
	}
	if r.State == coorddv1.Job_OK && v.JobUnknown(ns, name, wall) {
		return false
	}
	return !r.Unhealthy || v.JobNeedsAttention(ns, name, wall)
}

func recordMessage(r *machine.JobRecord, wall int64) *coorddv1.JobRecord {
	m := &coorddv1.JobRecord{
		Cron:                r.Cron,
		Timezone:            r.Zone,
		ConsecutiveFailures: uint32(min(r.Failures, math.MaxUint32)),
		FirstKey:            r.FirstKey,
		MissedRecently:      r.MissedRecently(wall),
		FailedRecently:      r.FailedRecently(wall),
	}
	for i := range r.Attempts {
		m.Attempts = append(m.Attempts, attemptMessage(&r.Attempts[i]))
	}
	if success := r.CurrentSuccess(); success != nil {
		m.LastSuccess = attemptMessage(success)
	}
	if run := r.Current(); run.Scheduled() {
		if run.Time != r.Latest.Time {
			m.FirstKey = keyOfRun(run)
		}
		m.ScheduledAt = wallTime(run.Time)
		m.NextDue = wallTime(r.NextDue())
		m.OverdueAt = wallTime(r.OverdueAfter())
	}
	runs, count := missed.Runs(r.MissedRuns(wall))
	m.MissedRuns = count
	for _, run := range runs {
		m.Missed = append(m.Missed, &coorddv1.MissedRun{Key: keyOfRun(run), ScheduledAt: wallTime(run.Time)})
	}
	return m
}

func attemptMessage(a *machine.JobAttempt) *coorddv1.JobAttempt {
	m := &coorddv1.JobAttempt{
		Key:      a.Key,
		Owner:    a.Owner,
		Fence:    a.Fence,
		EndedAt:  wallTime(a.Wall),
		Duration: durationOf(a.Duration),
		Outcome:  jobOutcomes[a.Outcome],
		Reason:   a.Reason,
	}
	if a.HasExitCode {
		m.ExitCode = new(int32(a.ExitCode))
	}
	return m
}
