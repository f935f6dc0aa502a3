package client

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/verb"
)

// JobState is the state of a job's due run. A job has the first of the following states that applies.
type JobState string

// Job states.
const (
	JobOverdue JobState = "OVERDUE" // the next scheduled run has not started in time
	JobRunning JobState = "RUNNING"
	JobFailed  JobState = "FAILED" // the run's last attempt failed or was lost
	JobOK      JobState = "OK"
)

// AttemptOutcome is the result of an attempt to run a job.
type AttemptOutcome string

// Outcomes of an attempt.
const (
	AttemptOK     AttemptOutcome = "OK"
	AttemptFailed AttemptOutcome = "FAILED" // the holder released the lock without completing the run
	AttemptLost   AttemptOutcome = "LOST"   // the lock expired or was force-released
)

// JobInfo is the state and recent history of a job.
type JobInfo struct {
	Name       string
	State      JobState
	Running    *HolderInfo // holder of the current attempt, or nil
	RunningKey string
	// Unknown is set if the cluster cannot tell whether the due run was completed, because the job has
	// no record or the run preceded a restore. State is not evidence of health then.
	Unknown bool

	// The remaining fields are zero if the cluster has no record of the job.

	Cron, Timezone      string    // from the Cron option
	NextDue             time.Time // zero unless the job has cron or period keys
	ConsecutiveFailures int
	LastSuccess         *JobAttempt
	Attempts            []JobAttempt // at most ten, newest first
	MissedKeys          []string     // of the last ten runs without an attempt, newest first
	MissedRuns          int          // all missed runs in the time that the history covers
}

// JobAttempt is a finished attempt to run a job.
type JobAttempt struct {
	Key, Owner string
	Fence      uint64
	EndedAt    time.Time // on the leader's clock
	Duration   time.Duration
	Outcome    AttemptOutcome
	ExitCode   *int   // nil if the holder reported none
	Reason     string // see Job.Fail
}

// JobInfo returns the job with the given lock name. The error has code NOT_FOUND if the job is not
// running and has neither a record nor marks.
func (c *Client) JobInfo(ctx context.Context, name string) (JobInfo, error) {
	if err := c.requireJobRecords(ctx, name); err != nil {
		return JobInfo{}, err
	}
	var rep coorddv1.JobGetReply
	req := &coorddv1.JobGetRequest{Cluster: c.clusterID()}
	if _, err := c.request(ctx, c.cfg, verb.JobGet, name, req, &rep); err != nil {
		return JobInfo{}, fmt.Errorf("failed to get job %q: %w", name, err)
	}
	if rep.GetJob() == nil {
		return JobInfo{}, localError(coorddv1.CodeNotFound, "job %q not found", name)
	}
	return jobInfoOf(rep.GetJob()), nil
}

// ListJobs yields the jobs whose names start with prefix, sorted by name. An empty state selects all
// states. ListJobs pages like [Client.ListLocks].
func (c *Client) ListJobs(ctx context.Context, prefix string, state JobState) iter.Seq2[JobInfo, error] {
	return pages(func(token string) ([]*coorddv1.Job, string, error) {
		filter := coorddv1.Job_State(coorddv1.Job_State_value[strings.ToUpper(string(state))])
		if state != "" && filter == coorddv1.Job_STATE_UNSPECIFIED {
			return nil, "", localError(coorddv1.CodeBadRequest, "invalid job state %q", state)
		}
		if token == "" {
			if err := c.requireJobRecords(ctx, verb.ProbeKey); err != nil {
				return nil, "", fmt.Errorf("failed to list jobs: %w", err)
			}
		}
		var rep coorddv1.JobListReply
		req := &coorddv1.JobListRequest{
			Prefix: prefix, State: filter, PageSize: listPage, PageToken: token, Cluster: c.clusterID(),
		}
		if _, err := c.request(ctx, c.cfg, verb.JobList, "", req, &rep); err != nil {
			return nil, "", fmt.Errorf("failed to list jobs: %w", err)
		}
		return rep.GetJobs(), rep.GetNextPageToken(), nil
	}, jobInfoOf)
}

// ForgetJob deletes a job's schedule and history, which clears its alerts, and reports whether the
// job had a record. The job's marks remain, so no run is repeated.
func (c *Client) ForgetJob(ctx context.Context, name string) (bool, error) {
	if err := c.requireJobForget(ctx, name); err != nil {
		return false, err
	}
	var rep coorddv1.JobForgetReply
	if err := c.Operator().Execute(ctx, verb.JobForget.Name, name, &coorddv1.JobForgetRequest{}, &rep); err != nil {
		return false, fmt.Errorf("failed to forget job %q: %w", name, err)
	}
	return rep.GetDeleted(), nil
}

// requireJobRecords validates name, and fails if the leader predates job records. Such a leader does
// not subscribe to the new verbs, which is indistinguishable from an outage.
func (c *Client) requireJobRecords(ctx context.Context, name string) error {
	_, err := c.probeJobRecords(ctx, name)
	return err
}

// probeJobRecords is like requireJobRecords, and also reports whether the cluster is known to record
// no jobs yet.
func (c *Client) probeJobRecords(ctx context.Context, name string) (disabled bool, err error) {
	if c.hasVerb(verb.JobGet) {
		return false, checkName("lock", name)
	}
	r, err := c.requestOnce(ctx, name, &coorddv1.LockOnceRequest{Key: verb.ProbeKey, ByTime: new(false)})
	switch {
	case leaderLacksField(err):
		return false, localError(coorddv1.CodeBadRequest,
			"the leader's release does not support job records, which are unavailable %s", verb.UntilFinished)
	case errors.Is(err, ErrDenied), errors.Is(err, ErrQuota): // applies only to the probe
		return false, nil
	}
	return err == nil && !r.GetRecording(), err
}

// requireJobForget is like requireJobRecords, and also fails if the cluster lacks the format of
// job.forget. The leader would return BUSY, which the client retries until its timeout.
func (c *Client) requireJobForget(ctx context.Context, name string) error {
	if disabled, err := c.probeJobRecords(ctx, name); !disabled {
		return err
	}
	// The same release added shard records. After a failed probe, job.forget reports its own error.
	if supported, err := c.supportsShardRecords(ctx, verb.ProbeKey); err == nil && !supported {
		return localError(coorddv1.CodeBusy, "%s is unavailable %s", verb.JobForget.Name, verb.UntilFinished)
	}
	return nil
}

func jobInfoOf(j *coorddv1.Job) JobInfo {
	record := j.GetRecord()
	info := JobInfo{
		Name:                j.GetName(),
		State:               JobState(j.GetState().String()),
		RunningKey:          j.GetRunningKey(),
		Unknown:             j.GetUnknown() || record == nil,
		MissedRuns:          int(record.GetMissedRuns()),
		Cron:                record.GetCron(),
		Timezone:            record.GetTimezone(),
		NextDue:             timeOrZero(record.GetNextDue()),
		ConsecutiveFailures: int(record.GetConsecutiveFailures()),
	}
	if j.GetRunningKey() != "" {
		info.Running = new(holderInfoOf(j.GetRunning()))
	}
	if record.GetLastSuccess() != nil {
		info.LastSuccess = new(jobAttemptOf(record.GetLastSuccess()))
	}
	for _, a := range record.GetAttempts() {
		info.Attempts = append(info.Attempts, jobAttemptOf(a))
	}
	for _, run := range record.GetMissed() {
		info.MissedKeys = append(info.MissedKeys, run.GetKey())
	}
	return info
}

func jobAttemptOf(a *coorddv1.JobAttempt) JobAttempt {
	attempt := JobAttempt{
		Key:      a.GetKey(),
		Owner:    a.GetOwner(),
		Fence:    a.GetFence(),
		EndedAt:  timeOrZero(a.GetEndedAt()),
		Duration: a.GetDuration().AsDuration(),
		Outcome:  AttemptOutcome(a.GetOutcome().String()),
		Reason:   a.GetReason(),
	}
	if a.ExitCode != nil {
		attempt.ExitCode = new(int(a.GetExitCode()))
	}
	return attempt
}

func timeOrZero(t *timestamppb.Timestamp) time.Time {
	if t == nil {
		return time.Time{}
	}
	return t.AsTime()
}
