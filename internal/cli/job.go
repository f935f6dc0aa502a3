package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/timestamppb"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/gateway/rolling"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/pkg/client"
)

func jobCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "job", Short: "Show the state, history and schedule of run-once jobs",
		Long: "Show the state, history and schedule of run-once jobs. To run a job, use\n" +
			"`coordd lock run` with --once, --once-cron or --once-per.\n\n" +
			"A job has the first of these states that applies to the run that is due:\n" +
			"  OVERDUE  the run has not started in time\n" +
			"  RUNNING  an attempt holds the lock\n" +
			"  FAILED   the last attempt failed or lost its lock\n" +
			"  UNKNOWN  the cluster has no record of the run; JSON has OK, and unknown: true\n" +
			"  OK       none of the above"}
	parentCommand(cmd)
	c := addClientFlags(cmd)
	cmd.AddCommand(jobListCommand(c), jobGetCommand(c), jobForgetCommand(c), jobNextCommand(c))
	return cmd
}

func jobListCommand(c *clientFlags) *cobra.Command {
	cmd := &cobra.Command{
		Use: "ls [PREFIX]", Aliases: []string{"list"}, Short: "List jobs and their states", Args: atMost(1),
		Long: "List the jobs whose lock names start with PREFIX. FAILURES counts the failed and\n" +
			"lost attempts since the last success, without those of older runs. Times are in\n" +
			"this host's time zone. Jobs with incomplete runs or an unknown state are named\n" +
			"on stderr.",
		Example:           "  coordd job ls\n  coordd job ls --state overdue",
		ValidArgsFunction: c.completeNames(jobNames),
	}
	var p pageFlags
	p.add(cmd)
	var from readFlags
	from.addStale(cmd)
	contains := addContains(cmd, "name")
	stateName := cmd.Flags().String("state", "", "list only jobs in this state: ok, running, failed or overdue")
	unhealthy := cmd.Flags().Bool("unhealthy", false,
		"list only jobs that are failing or overdue, or have missed a run within 30 minutes")
	commandLineOnly(cmd.Flags(), "state", "unhealthy")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		state := coorddv1.Job_State(coorddv1.Job_State_value[strings.ToUpper(*stateName)])
		if cmd.Flags().Changed("state") && state == coorddv1.Job_STATE_UNSPECIFIED {
			return usagef("invalid --state %q: must be ok, running, failed or overdue", *stateName)
		}
		var notes []string
		return list(c, cmd, &p, &listing[*coorddv1.JobListReply]{
			field:  "jobs",
			prefix: strings.Join(args, ""),
			header: jobHeader,
			request: func(
				ctx context.Context, o *client.Operator, prefix string, size uint32, token string,
			) (*coorddv1.JobListReply, error) {
				req := &coorddv1.JobListRequest{Prefix: prefix, PageSize: size, PageToken: token,
					Contains: *contains, State: state, Unhealthy: *unhealthy}
				return read(ctx, o, from.verb(verb.JobList), "", req, &coorddv1.JobListReply{})
			},
			rows: func(r *coorddv1.JobListReply) (rows [][]string) {
				for _, j := range r.GetJobs() {
					rows = append(rows, jobRow(j))
					notes = append(notes, jobNotes(j, r.GetRecording())...)
				}
				return rows
			},
			end: func(r *coorddv1.JobListReply) {
				reportAge(cmd, r.GetIndex(), r.GetAge())
				if !r.GetRecording() && len(r.GetJobs()) > 0 {
					notes = append(notes, notRecording)
				}
				printNotes(cmd, notes)
			},
		})
	}
	return cmd
}

const notRecording = "the cluster does not record failures yet; " +
	"recording starts with the first job, in an upgraded cluster only after `coordd upgrade finish`"

// jobNames lists jobs for shell completion.
func jobNames(ctx context.Context, o *client.Operator, typed string) ([]string, error) {
	req := &coorddv1.JobListRequest{Prefix: typed, PageSize: completionPage}
	r, err := read(ctx, o, verb.JobList, "", req, &coorddv1.JobListReply{})
	return namesIn(r.GetJobs()), err
}

// The schedule is last, because its spaces would shift later columns for awk.
var jobHeader = []string{"NAME", "STATE", "FAILURES", "SUCCEEDED", "DUE", "ZONE", "SCHEDULE"}

func jobRow(j *coorddv1.Job) []string {
	record := j.GetRecord()
	var state, failures, zone string
	switch {
	case j.GetState() == coorddv1.Job_OK && unknownState(j) != "":
		state = "UNKNOWN"
	case j.GetState() != coorddv1.Job_STATE_UNSPECIFIED:
		state = j.GetState().String()
	}
	if record != nil {
		failures = fmt.Sprint(record.GetConsecutiveFailures())
	}
	if record.GetCron() != "" {
		zone = cmp.Or(record.GetTimezone(), "UTC")
	}
	succeeded := record.GetLastSuccess().GetEndedAt()
	// A mark can predate the record. A later one belongs to an older run.
	if succeeded == nil && len(j.GetRuns()) > 0 && !slices.ContainsFunc(record.GetAttempts(), isSuccess) {
		succeeded = j.GetRuns()[0].GetDoneAt()
	}
	return []string{columnText(j.GetName()), state, failures, localTime(succeeded), localTime(record.GetNextDue()),
		columnText(zone), columnText(record.GetCron())}
}

func isSuccess(a *coorddv1.JobAttempt) bool { return a.GetOutcome() == coorddv1.JobAttempt_OK }

func localTime(t *timestamppb.Timestamp) string {
	if t == nil {
		return ""
	}
	return t.AsTime().Local().Format(time.RFC3339)
}

func jobGetCommand(c *clientFlags) *cobra.Command {
	cmd := &cobra.Command{
		Use: "get NAME", Short: "Show a job and its recent attempts", Args: exactly(1),
		Long: "Show a job, its running attempt, its last ten attempts and its last ten missed\n" +
			"runs, newest first. Times are in this host's time zone. The exit code is 1 if\n" +
			"the job is not found.",
		Example: "  coordd job get nightly\n\n" +
			"  # Check the job from a monitoring system\n" +
			"  coordd job get nightly --check",
		ValidArgsFunction: c.completeNames(jobNames),
	}
	var from readFlags
	from.addStale(cmd)
	checkHealth := cmd.Flags().Bool("check", false,
		"exit with 1 if the run that is due is overdue, has failed or has an unknown state")
	commandLineOnly(cmd.Flags(), "check")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		name := args[0]
		if err := checkName("job", name); err != nil {
			return err
		}
		var problem string
		err := runRequest(c, cmd, func(ctx context.Context, o *client.Operator) (*coorddv1.JobGetReply, error) {
			r, err := getJob(ctx, o, from.verb(verb.JobGet), name)
			problem = jobProblem(r)
			return r, err
		}, func(r *coorddv1.JobGetReply) error {
			reportAge(cmd, r.GetIndex(), r.GetAge())
			err := printJob(cmd.OutOrStdout(), r)
			switch {
			case *checkHealth && problem != "": // --check reports the problem
			case r.GetRecording():
				printNotes(cmd, jobNotes(r.GetJob(), true))
			default:
				printNotes(cmd, []string{notRecording})
			}
			return err
		})
		if err != nil || !*checkHealth || problem == "" {
			return err
		}
		if *c.format == outputText {
			fmt.Fprintf(cmd.ErrOrStderr(), "coordd: job %q %s\n", name, problem)
		}
		return exitStatus(exitError)
	}
	return cmd
}

// getJob reads a job, and fails if the job is unknown.
func getJob(ctx context.Context, o *client.Operator, v *verb.Spec, name string) (*coorddv1.JobGetReply, error) {
	r, err := read(ctx, o, v, name, &coorddv1.JobGetRequest{}, &coorddv1.JobGetReply{})
	if err != nil || r.GetJob() != nil {
		return r, err
	}
	reason := "a job appears with its first attempt"
	// The probe needs a leader, which a stale read must not wait for.
	if v == verb.JobGet && !r.GetRecording() {
		if errors.Is(rolling.RequireRecordFormats(ctx, o, v.Name), client.ErrBusy) {
			reason = notRecording
		}
	}
	return nil, &failure{exit: exitError, code: coorddv1.CodeNotFound,
		err: fmt.Errorf("job %q not found; %s", name, reason)}
}

// jobProblem returns why a job fails --check, or "" if the job is healthy.
func jobProblem(r *coorddv1.JobGetReply) string {
	record := r.GetJob().GetRecord()
	failures := int(record.GetConsecutiveFailures())
	switch {
	case r.GetJob().GetState() == coorddv1.Job_OVERDUE:
		return "is overdue: the next run has not started in time"
	case failures > 0:
		return fmt.Sprintf("has %d consecutive %s", failures, plural(failures, "failure", "failures"))
	case !r.GetRecording():
		return "cannot be checked: " + notRecording
	}
	return unknownState(r.GetJob())
}

// unknownState explains why the state of a job is unknown, or returns "".
func unknownState(j *coorddv1.Job) string {
	if !j.GetUnknown() && j.GetRecord() != nil { // a leader of release 0.4.0 does not set the field
		return ""
	}
	return "has an unknown state: the cluster has no record of the run that is due " +
		"(after `job forget`, a restore, or at the quota of job records)"
}

// jobNotes returns the problems of a job that its row does not show.
func jobNotes(j *coorddv1.Job, recording bool) (notes []string) {
	add := func(text string) { notes = append(notes, fmt.Sprintf("job %q %s", j.GetName(), text)) }
	if text := unknownState(j); text != "" && recording {
		add(text)
	}
	if n := j.GetRecord().GetMissedRuns(); j.GetRecord().GetMissedRecently() {
		add(fmt.Sprintf("has %d missed %s", n, plural(int(n), "run", "runs")))
	}
	if j.GetRecord().GetFailedRecently() {
		add("has an earlier run that failed and was not completed")
	}
	return notes
}

func printNotes(cmd *cobra.Command, notes []string) {
	for _, note := range notes {
		fmt.Fprintln(cmd.ErrOrStderr(), "coordd:", note)
	}
}

func printJob(out io.Writer, r *coorddv1.JobGetReply) error {
	j := r.GetJob()
	var rows [][]string
	if j.GetRunningKey() != "" {
		h := j.GetRunning()
		elapsed := time.Duration(max(r.GetNow()-h.GetSince(), 0))
		rows = append(rows, []string{columnText(j.GetRunningKey()), coorddv1.Job_RUNNING.String(), "", "",
			elapsed.Round(time.Millisecond).String(), columnText(h.GetOwner()), fmt.Sprint(h.GetFence()), ""})
	}
	missed := j.GetRecord().GetMissed()
	addMissedAfter := func(t time.Time) {
		for ; len(missed) > 0 && missed[0].GetScheduledAt().AsTime().After(t); missed = missed[1:] {
			rows = append(rows, []string{missed[0].GetKey(), "MISSED", "", "", "", "", "", "no attempt"})
		}
	}
	for _, a := range j.GetRecord().GetAttempts() {
		addMissedAfter(runTime(a))
		exit := ""
		if a.ExitCode != nil {
			exit = strconv.Itoa(int(a.GetExitCode()))
		}
		rows = append(rows, []string{columnText(a.GetKey()), a.GetOutcome().String(), exit, localTime(a.GetEndedAt()),
			a.GetDuration().AsDuration().Round(time.Millisecond).String(), columnText(a.GetOwner()),
			fmt.Sprint(a.GetFence()), columnText(a.GetReason())})
	}
	addMissedAfter(time.Time{})
	if err := table(out, jobHeader, [][]string{jobRow(j)}); err != nil || len(rows) == 0 {
		return err
	}
	fmt.Fprintln(out)
	return table(out, []string{"KEY", "OUTCOME", "EXIT", "ENDED", "DURATION", "OWNER", "FENCE", "REASON"}, rows)
}

// runTime returns the time in an attempt's key, or else the end of the attempt.
func runTime(a *coorddv1.JobAttempt) time.Time {
	text, _, _ := strings.Cut(a.GetKey(), "/")
	if at, err := time.Parse(time.RFC3339, text); err == nil {
		return at
	}
	return a.GetEndedAt().AsTime()
}

func jobForgetCommand(c *clientFlags) *cobra.Command {
	cmd := &cobra.Command{
		Use: "forget NAME", Short: "Delete a job's schedule and history", Args: exactly(1),
		SuggestFor: []string{"rm", "delete", "remove"},
		Long: "Delete a job's schedule and history, which clears its alerts. The next attempt\n" +
			"creates a new record.\n\n" +
			"The job's marks remain, so no run is repeated, and the job stays listed with an\n" +
			"unknown state until they expire. `coordd lock unmark` deletes marks.",
		Example: "  coordd job forget nightly", ValidArgsFunction: c.completeNames(jobNames),
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		name := args[0]
		if err := checkName("job", name); err != nil {
			return err
		}
		return runRequest(c, cmd, func(ctx context.Context, o *client.Operator) (*coorddv1.JobForgetReply, error) {
			if err := rolling.Require(ctx, o, verb.JobForget, name); err != nil {
				return nil, err
			}
			r := &coorddv1.JobForgetReply{}
			return r, o.Execute(ctx, verb.JobForget.Name, name, &coorddv1.JobForgetRequest{}, r)
		}, func(r *coorddv1.JobForgetReply) error {
			format := "job %q has no record\n"
			if r.GetDeleted() {
				format = "deleted the record of job %q\n"
			}
			_, err := fmt.Fprintf(cmd.OutOrStdout(), format, name)
			return err
		})
	}
	return cmd
}
