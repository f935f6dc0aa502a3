package machine

import (
	"bytes"
	"os"
	"strings"
	"testing"
	"time"
)

// newFinishedJobRig is like newFinishedRig, at 12:30 on the day of jobEpoch.
func newFinishedJobRig(t *testing.T) (*rig, *peer) {
	r, p := newFinishedRig(t)
	r.pass(12*time.Hour + 30*time.Minute)
	return r, p
}

// attemptRuns applies attempts to the job x. Each has the form "+KEY" or "-KEY", for a success or a
// failure, optionally followed by "|CRON". A key that starts with T is on the day of jobEpoch.
func (p *peer) attemptRuns(attempts ...string) {
	p.r.t.Helper()
	for _, text := range attempts {
		key, cron, _ := strings.Cut(text[1:], "|")
		if key[0] == 'T' {
			key = "2026-12-22" + key[:6] + ":00Z" + key[6:]
		}
		if text[0] == '+' {
			p.completeJob("x", key, JobCronMetadata, cron)
		} else {
			p.failJob("x", key, JobCronMetadata, cron)
		}
	}
}

type jobReport struct {
	State          JobState
	Missed, Failed bool
}

func (r *rig) jobReport() jobReport {
	record, state := r.m.Live().Job("ns", "x", r.wall())
	return jobReport{state, record.MissedRecently(r.wall()), record.FailedRecently(r.wall())}
}

func TestJobStateFollowsTheDueRun(t *testing.T) {
	t.Parallel()
	const h10, h11, h12 = "T10:00/cron/1h", "T11:00/cron/1h", "T12:00/cron/1h"
	const hourly, daily = "|@hourly", "T00:00/cron/24h"
	ok, failed := jobReport{State: JobOK}, jobReport{State: JobFailed}
	for name, c := range map[string]struct {
		attempts []string
		want     jobReport
	}{
		"backfill succeeds":          {[]string{"-" + h11, "-" + h12, "+" + h11}, failed},
		"backfill fails":             {[]string{"+" + h12, "-" + h11}, ok},
		"manual key succeeds":        {[]string{"-" + h12, "+manual"}, failed},
		"manual key fails":           {[]string{"+" + h12, "-manual"}, ok},
		"later run succeeds":         {[]string{"-" + h11, "+" + h12}, jobReport{State: JobOK, Failed: true}},
		"retry succeeds":             {[]string{"-" + h11, "+" + h11, "+" + h12}, ok},
		"run is missed":              {[]string{"+" + h10, "+" + h12}, jobReport{State: JobOK, Missed: true}},
		"missed run succeeds":        {[]string{"+" + h10, "+" + h12, "+" + h11}, ok},
		"missed run fails":           {[]string{"+" + h10, "+" + h12, "-" + h11}, jobReport{State: JobOK, Failed: true}},
		"period is missed":           {[]string{"+T10:00/1h", "+T12:00/1h"}, jobReport{State: JobOK, Missed: true}},
		"slower schedule":            {[]string{"+" + h10 + hourly, "+" + daily + "|@daily"}, ok},
		"slower schedule by key":     {[]string{"+" + h10, "+" + daily}, ok},
		"slower schedule fails":      {[]string{"+" + h12 + hourly, "-" + daily + "|@daily"}, failed},
		"longer period":              {[]string{"+T09:00/1h", "+T00:00/24h"}, ok},
		"later time":                 {[]string{"+T09:00/cron/1h|0 * * * *", "+T12:15/cron/1h|15 * * * *"}, ok},
		"backfill of old schedule":   {[]string{"-" + daily + "|@daily", "-" + h12 + hourly, "+" + daily}, failed},
		"mistyped year":              {[]string{"+" + h11, "+2062-12-22T11:00:00Z/cron/1h", "-" + h12}, failed},
		"future key after an error":  {[]string{"-" + h12, "+2027-12-22T12:00:00Z/cron/1h"}, failed},
		"next run after an error":    {[]string{"-" + h12, "+T13:00/cron/1h"}, failed},
		"future key of a dead job":   {[]string{"+" + h10, "+2027-12-22T12:00:00Z/cron/1h"}, jobReport{State: JobOverdue}},
		"next run ahead of time":     {[]string{"+" + h12, "-T13:00/cron/1h"}, failed},
		"future date after an error": {[]string{"-2026-12-22", "+2062-12-21"}, failed},
		"mistyped month":             {[]string{"+2027-01-22", "-2026-12-22"}, failed},
		"job that works ahead":       {[]string{"-2026-12-29", "+2026-12-28"}, failed},
		"earlier date, other form":   {[]string{"-2026-12-22", "+redo-2026-12-21"}, failed},
		"date of the last century":   {[]string{"-2026-12-22", "+1999-01-01"}, failed},
		"earlier date succeeds":      {[]string{"-report-2026-12-22", "+report-2026-12-21"}, failed},
		"earlier date fails":         {[]string{"+20261222", "-20261221"}, ok},
		"earlier month fails":        {[]string{"+2026-12", "-2026-11"}, ok},
		"later date succeeds":        {[]string{"-2026-12-21", "+2026-12-22"}, ok},
		"mistyped date":              {[]string{"+2062-12-22", "-2026-12-22"}, failed},
		"dates of different tasks":   {[]string{"+a-2026-12-22", "-b-2026-12-21"}, failed},
		"retry of an earlier key":    {[]string{"-a", "-b", "+a"}, failed},
		"retry of the last key":      {[]string{"-a", "-b", "-a", "+b"}, ok},
		"earlier key fails again":    {[]string{"-a", "+b", "-a"}, failed},
		"unordered key after error":  {[]string{"-a", "+b"}, ok},
	} {
		r, p := newFinishedJobRig(t)
		p.attemptRuns(c.attempts...)
		wantEqual(t, name, r.jobReport(), c.want)
		r.reload(t)
		wantEqual(t, name+" after a snapshot", r.jobReport(), c.want)
		restore(t, downgraded(t, save(t, r.m.Live()))) // checks the invariants of 0.4.0
	}
}

func TestEveryDateLayoutOrdersKeys(t *testing.T) {
	t.Parallel()
	for _, layout := range keyDateLayouts {
		key := func(months int) string { return "r-" + jobEpoch.AddDate(0, months, 0).Format(layout) + ".csv" }
		earlier, pattern := dateOfKey(key(-1))
		later, _ := dateOfKey(key(0))
		if want := "r-" + layout + ".csv"; pattern != want || earlier >= later {
			t.Errorf("dateOfKey(%s) returned %d and %q, want less than %d and %q", key(-1), earlier, pattern, later, want)
		}
	}
}

func TestBackfillChangesOnlyItsOwnRow(t *testing.T) {
	t.Parallel()
	r, p := newFinishedJobRig(t)
	p.attemptRuns("+T10:00/cron/1h", "-T12:00/cron/1h")
	before := r.jobRecord("x")
	key := "2026-12-22T11:00:00Z/cron/1h"
	fence := p.mustDo(jobCommand("x", key)).Fence
	wantEqual(t, "state during the backfill", r.jobReport().State, JobFailed)
	p.mustDo(doneCommand("x", key, fence, time.Hour))
	got := r.jobRecord("x")
	wantEqual(t, "CurrentSuccess", got.CurrentSuccess(), before.CurrentSuccess())
	wantEqual(t, "NextDue", got.NextDue(), before.NextDue())
	wantEqual(t, "key of LastSuccess, which late starts depend on", got.LastSuccess.Key, key)
}

func TestJobKeepsReleasedRulesUntilTheFinish(t *testing.T) {
	t.Parallel()
	r, p := newJobRig(t)
	r.pass(12*time.Hour + 30*time.Minute)
	p.attemptRuns("+T09:00/cron/1h", "-T12:00/cron/1h", "+T11:00/cron/1h")
	wantEqual(t, "report before the finish", r.jobReport(), jobReport{State: JobOK})
	p.attemptRuns("-T12:00/cron/1h")
	r.entry(Command{Kind: KindFinishUpgrade}, secretCommand(1))
	p.attemptRuns("+T10:00/cron/1h")
	wantEqual(t, "report after the finish", r.jobReport(), jobReport{State: JobFailed})
}

func TestQuotaRejectionOfJobIsRecorded(t *testing.T) {
	t.Parallel()
	take := remembered("x", "host", time.Minute, time.Minute)
	take.Body.(*Take).Metadata = map[string]string{JobKeyMetadata: "k"}
	for _, resource := range []Resource{ResourceSessions, ResourceHolds, ResourceTakes, ResourceBytes} {
		r, _ := newFinishedJobRig(t)
		r.setQuota("ns", resource, map[Resource]int64{ResourceBytes: 8 << 10}[resource])
		if resource == ResourceBytes {
			r.fillWith(func(i int) Command { return openCommand(strings.Repeat("a", i+1), time.Hour, "") })
		}
		r.want(r.apply(take), CodeQuota)
		want := []JobAttempt{{Key: "k", Owner: "host", Fence: 1, Wall: r.wall(), Outcome: OutcomeFailed, Reason: reasonQuota}}
		wantEqual(t, "attempts at the quota of "+resource.String(), r.jobRecord("x").Attempts, want)
	}

	r, p := newFinishedJobRig(t)
	p.completeJob("x", "done")
	r.setQuota("ns", ResourceHolds, 0)
	r.want(p.do(jobCommand("x", "done")), CodeQuota)
	rejected := p.fill(jobCommand("x", "k"))
	r.want(r.apply(rejected), CodeQuota)
	r.want(r.apply(rejected), CodeQuota)
	wantEqual(t, "failures after a completed run and a duplicate were rejected", r.jobRecord("x").Failures, 1)

	r, p = newFinishedJobRig(t)
	r.setQuota("ns", ResourceMarks, 0)
	p.mustDo(releaseCommand("x", p.mustDo(jobCommand("x", "k")).Fence))
	wantEqual(t, "reason of a released client", r.jobRecord("x").Attempts[0].Reason, "released at the quota of marks")
}

// The sample was saved after these attempts, and after ResumeJobs two hours later.
func TestStoredJobRunsAreRestored(t *testing.T) {
	t.Parallel()
	r, p := newFinishedJobRig(t)
	p.attemptRuns("+T07:00/cron/1h|@hourly", "-T11:00/cron/1h|@hourly", "-T12:00/cron/1h|@hourly", "+T09:00/cron/1h")
	p.failJob("dates", "2026-12-22")
	r.m.ResumeJobs(r.wall()+int64(2*time.Hour), func(string, string, int64) (int64, bool) { return 0, false })
	data, err := os.ReadFile("testdata/snapshot-v12-jobs")
	if err != nil {
		t.Fatal(err)
	}
	m := restore(t, data)
	for _, name := range []string{"x", "dates"} {
		got, _ := m.Live().JobRecord("ns", name)
		wantEqual(t, "stored record of "+name, got, r.jobRecord(name))
	}
	if !bytes.Equal(save(t, m.Live()), data) {
		t.Error("Save returned other bytes than the sample, want the same")
	}
}
