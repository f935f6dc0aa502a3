//go:build e2e

package e2e

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
)

// The callers of the jobs. Each uses its name as the owner.
const (
	oldCLI    = "old-cli"
	oldPython = "old-python"
	newCLI    = "new-cli"
)

var scheduledCallers = []string{oldCLI, oldPython, newCLI}

// twoSchedulesLock is the lock name that two schedules share.
const twoSchedulesLock = "reports"

// failureCode is the exit code of a job that fails.
const failureCode = 42

// scheduledJobs starts one run of each of two schedules in every round.
type scheduledJobs struct {
	u      *upgrade
	python string    // directory of the release's client
	first  time.Time // scheduled time of round 0
	rounds int
}

// newScheduledJobs adds the jobs to the features that the upgrade verifies.
func newScheduledJobs(u *upgrade) *scheduledJobs {
	j := &scheduledJobs{
		u:      u,
		python: filepath.Join(u.from.Export(u.t, "clients/python"), "clients/python"),
		first:  time.Now().UTC().Add(-30 * time.Minute),
	}
	must(u.t, "python3", "-m", "compileall", "-q", j.python+"/coordd") // shortens the start of each caller
	u.features = append(u.features, j)
	return j
}

// scheduledRun is a cron expression and the key of its current run.
type scheduledRun struct{ cron, key string }

// runsOf returns two runs with the same scheduled time. Each round shifts the expressions by a
// second instead of waiting for the clock, so the expected keys do not depend on the host's speed.
func (j *scheduledJobs) runsOf(round int) (daily, twiceDaily scheduledRun) {
	due := j.first.Add(time.Duration(round) * time.Second)
	hour, minute, second := due.Clock()
	daily.cron = fmt.Sprintf("%d %d %d * * *", second, minute, hour)
	daily.key = due.Format(time.RFC3339) + "/cron/24h"
	twiceDaily.cron = fmt.Sprintf("%d %d %d,%d * * *", second, minute, hour, (hour+12)%24)
	twiceDaily.key = due.Format(time.RFC3339) + "/cron/12h"
	return daily, twiceDaily
}

// call starts a caller whose job exits with code, and returns the keys that the caller executed.
func (j *scheduledJobs) call(
	ctx context.Context, caller, name string, run scheduledRun, code int, flags ...string,
) ([]string, error) {
	args := []string{"lock", "run", name, "--once-cron", run.cron, "--owner", caller,
		"--nats-url", j.u.urls, "--wait", "1m", "--timeout", "1m", "--ttl", upgradeTTL.String()}
	if run.cron == "" {
		copy(args[3:], []string{"--once", run.key})
	}
	args = append(args, flags...)
	args = append(args, "--", "sh", "-c", "echo $COORDD_ONCE_KEY; exit "+strconv.Itoa(code))
	var cmd *exec.Cmd
	switch caller {
	case oldCLI:
		cmd = exec.CommandContext(ctx, j.u.old, args...)
	case newCLI:
		cmd = exec.CommandContext(ctx, j.u.new, args...)
	default:
		cmd = exec.CommandContext(ctx, "python3", "-B", "testdata/clients/cron_job.py",
			j.u.HTTPURLs(), caller, name, run.cron, strconv.Itoa(code))
		cmd.Env = append(cmd.Environ(), "PYTHONPATH="+j.python)
	}
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := withLogin(cmd, j.u.Profile, j.u.Profile.App).Output()
	keys := strings.Fields(string(out))
	if got := cmd.ProcessState.ExitCode(); got != code {
		return keys, fmt.Errorf("%s, job %s %s: exit code %d (%v), want %d: %s", caller, name, run.key, got, err, code, &stderr)
	}
	return keys, nil
}

// expectExecutions checks that a call succeeds and executes the run n times.
func (j *scheduledJobs) expectExecutions(n int, caller, name string, run scheduledRun, flags ...string) {
	t := j.u.t
	t.Helper()
	got, err := j.call(t.Context(), caller, name, run, 0, flags...)
	testenv.Must(t, err)
	if want := slices.Repeat([]string{run.key}, n); !slices.Equal(got, want) {
		t.Errorf("%s, job %s %q: executed %q, want %q", caller, name, flags, got, want)
	}
}

// operate runs one round. All callers compete for the first run. The second run then goes to each
// caller in turn, which must not skip the run because of the other schedule's mark.
func (j *scheduledJobs) operate(context.Context) error {
	ctx := j.u.t.Context() // each caller has its own timeout, and a round starts four processes
	daily, twiceDaily := j.runsOf(j.rounds)
	turn := j.rounds % len(scheduledCallers)
	j.rounds++
	err := errors.Join(
		j.compete(ctx, daily, scheduledCallers...),
		j.compete(ctx, twiceDaily, scheduledCallers[turn]),
	)
	if err != nil {
		j.u.t.Log(err) // the workload's report truncates errors
	}
	return err
}

// compete starts callers concurrently, and checks that they execute the run once in total.
func (j *scheduledJobs) compete(ctx context.Context, run scheduledRun, callers ...string) error {
	keys := make([][]string, len(callers))
	errs := make([]error, len(callers))
	var calls sync.WaitGroup
	for i, caller := range callers {
		calls.Go(func() { keys[i], errs[i] = j.call(ctx, caller, twoSchedulesLock, run, 0) })
	}
	calls.Wait()
	if want := []string{run.key}; !slices.Equal(slices.Concat(keys...), want) {
		errs = append(errs, fmt.Errorf("the callers %q executed %q, want %q in total", callers, keys, want))
	}
	return errors.Join(errs...)
}

// verify checks that every run of both schedules has a mark.
func (j *scheduledJobs) verify(ctx context.Context, c *cluster) error {
	reader, err := c.connectApp(ctx)
	if err != nil {
		return err
	}
	defer reader.Close()
	var got, want []string
	owners := map[string]int{}
	for mark, err := range reader.ListMarks(ctx, twoSchedulesLock) {
		if err != nil {
			return err
		}
		got = append(got, mark.Key)
		owners[mark.Owner]++
	}
	for round := range j.rounds {
		daily, twiceDaily := j.runsOf(round)
		want = append(want, twiceDaily.key, daily.key)
	}
	slices.Sort(got)
	if diff := cmp.Diff(want, got); diff != "" {
		return fmt.Errorf("ListMarks returned other keys (-want +got):\n%s", diff)
	}
	c.t.Logf("all %d runs have a mark, by owner: %v", len(got), owners)
	return nil
}

// failAndRetry makes each caller fail a run of its own job, and then complete that run.
func (j *scheduledJobs) failAndRetry(run scheduledRun) {
	t := j.u.t
	t.Helper()
	for _, caller := range scheduledCallers {
		_, err := j.call(t.Context(), caller, "history-"+caller, run, failureCode)
		testenv.Must(t, err)
		j.expectExecutions(1, caller, "history-"+caller, run)
	}
}

// checkHistories checks that each caller's job has a failed attempt and then a successful one.
func (j *scheduledJobs) checkHistories(run scheduledRun) {
	t := j.u.t
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
	defer cancel()
	reader, err := j.u.connectApp(ctx)
	testenv.Must(t, err)
	defer reader.Close()
	for _, caller := range scheduledCallers {
		info, err := reader.JobInfo(ctx, "history-"+caller)
		testenv.Must(t, err)
		want := []client.JobAttempt{
			{Key: run.key, Owner: caller, Outcome: client.AttemptOK},
			{Key: run.key, Owner: caller, Outcome: client.AttemptFailed},
		}
		if caller == newCLI || caller == oldCLI && j.u.from.AtLeast("0.4.0") {
			code := failureCode
			want[1].ExitCode = &code
		}
		varying := cmpopts.IgnoreFields(client.JobAttempt{}, "Fence", "EndedAt", "Duration", "Reason")
		if diff := cmp.Diff(want, info.Attempts, varying); diff != "" {
			t.Errorf("JobInfo(%s) returned other attempts (-want +got):\n%s", info.Name, diff)
		}
		if due := j.first.Truncate(time.Second).Add(24 * time.Hour); !info.NextDue.Equal(due) {
			t.Errorf("JobInfo(%s) returned the next due time %v, want %v", info.Name, info.NextDue, due)
		}
	}
}

// earlierRun returns a daily run before that of round 0. Only the command lines can start it.
func (j *scheduledJobs) earlierRun(days int) scheduledRun {
	return scheduledRun{key: j.first.Add(-time.Duration(days)*24*time.Hour).Format(time.RFC3339) + "/cron/24h"}
}

// checkBackfill lets the callers share a job that misses two runs, fails the due run, and completes
// one of the missed runs. Only a finished cluster keeps the failure and the other missed run.
func (j *scheduledJobs) checkBackfill(name string, due scheduledRun, finished bool) {
	t := j.u.t
	t.Helper()
	j.expectExecutions(1, oldCLI, name, j.earlierRun(3))
	_, err := j.call(t.Context(), oldPython, name, due, failureCode)
	testenv.Must(t, err)
	j.expectExecutions(1, newCLI, name, j.earlierRun(1))

	ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
	defer cancel()
	reader, err := j.u.connectApp(ctx)
	testenv.Must(t, err)
	defer reader.Close()
	info, err := reader.JobInfo(ctx, name)
	testenv.Must(t, err)
	got := client.JobInfo{State: info.State, MissedKeys: info.MissedKeys}
	want := client.JobInfo{State: client.JobOK}
	if finished {
		want = client.JobInfo{State: client.JobFailed, MissedKeys: []string{j.earlierRun(2).key}}
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("JobInfo(%s) returned another state (-want +got):\n%s", name, diff)
	}
	if !j.u.from.AtLeast("0.4.0") {
		return
	}
	check := exec.CommandContext(ctx, j.u.old, "job", "get", name, "--check", "--nats-url", j.u.urls)
	out, err := withLogin(check, j.u.Profile, j.u.Profile.App).CombinedOutput()
	if (err != nil) != finished || !strings.Contains(string(out), string(want.State)) {
		t.Errorf("the release's job get --check returned %v and %q, want the state %s", err, out, want.State)
	}
}
