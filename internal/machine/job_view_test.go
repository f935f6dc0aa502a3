package machine

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

func TestJobOverdueTimeFollowsTheKey(t *testing.T) {
	t.Parallel()
	for key, want := range map[string]int64{
		hourlyKey:                         jobWall(66 * time.Minute),
		dailyKey:                          jobWall(24*time.Hour + 15*time.Minute),
		periodKey:                         jobWall(48*time.Hour + 15*time.Minute),
		"2026-12-22T00:00:00Z/cron/25h":   jobWall(25*time.Hour + 15*time.Minute), // clocks go back
		"2026-12-22T00:00:00Z/cron/1m30s": jobWall(150 * time.Second),
		"2026-12-22T00:00:00Z":            0,
		"2026-12-22T00:00:00Z/cron/":      0,
		"2026-12-22T00:00:00Z/cron/-1h":   0,
		"2026-12-22T00:00:00Z/cron/1.5h":  0,
		"2026-12-22T00:00:00Z/cron/1h/eu": 0,
		"2026-12-22T00:00:00Z/2000000h":   0,
		"2026-13-22T00:00:00Z/cron/1h":    0,
		"9999-12-22T00:00:00Z/cron/1h":    0,
		"invoice-7":                       0,
	} {
		wantEqual(t, "OverdueAfter of "+key, ParseRun(key).OverdueAfter(), want)
	}
}

func TestJobStatePrecedence(t *testing.T) {
	t.Parallel()
	r, p := newJobRig(t)
	wantUntil := func(step string, want JobState, deadline time.Duration) {
		t.Helper()
		for wall, want := range map[int64]JobState{jobWall(deadline): want, jobWall(deadline) + 1: JobOverdue} {
			_, got := r.m.Live().Job("ns", "x", wall)
			wantEqual(t, step+": state", got, want)
			wantEqual(t, step+": jobs in that state", r.m.Live().JobCounts(wall, 0).ByState[want], 1)
		}
	}
	fence := p.mustDo(jobCommand("x", hourlyKey)).Fence
	wantUntil("first attempt", JobRunning, 66*time.Minute)
	p.release("x", fence)
	wantUntil("failure", JobFailed, 66*time.Minute)
	fence = p.mustDo(jobCommand("x", secondKey)).Fence
	wantUntil("later run", JobRunning, 126*time.Minute)
	p.mustDo(doneCommand("x", secondKey, fence, time.Hour))
	wantUntil("success", JobOK, 126*time.Minute)
	p.completeJob("x", dailyKey)
	p.completeJob("x", "manual")
	wantUntil("earlier and manual runs", JobOK, 126*time.Minute)
}

func TestJobWithTwoSchedulesIsDueAtTheEarlierTime(t *testing.T) {
	t.Parallel()
	cron := map[string]string{hourlyKey: "@hourly", dailyKey: "@daily"}
	for _, keys := range [][]string{{hourlyKey, dailyKey}, {dailyKey, hourlyKey}} {
		r, p := newJobRig(t)
		for _, key := range keys {
			p.completeJob("x", key, JobCronMetadata, cron[key], JobZoneMetadata, "UTC")
		}
		record := r.jobRecord("x")
		wantEqual(t, "number of attempts", len(record.Attempts), 2)
		wantEqual(t, "NextDue", record.Latest.NextDue(), jobWall(time.Hour))
		wantEqual(t, "FirstKey", record.FirstKey, keys[0])
		wantEqual(t, "schedule", record.Cron+" "+record.Zone, "@hourly UTC")
		p.completeJob("x", secondKey)
		wantEqual(t, "schedule after the run of an old client", r.jobRecord("x").Cron, "@hourly")
		p.completeJob("x", "2026-12-22T02:00:00Z/1h")
		wantEqual(t, "schedule after a periodic run", r.jobRecord("x").Cron, "")
	}
}

func TestJobRecoversFromKeyInTheFuture(t *testing.T) {
	t.Parallel()
	r, p := newJobRig(t)
	p.completeJob("x", "2062-12-22T00:00:00Z/cron/1h")
	p.completeJob("x", hourlyKey)
	wantEqual(t, "NextDue", r.jobRecord("x").Latest.NextDue(), jobWall(time.Hour))
}

func TestJobFirstKeyIsStable(t *testing.T) {
	t.Parallel()
	const edited = "2026-12-22T00:00:00Z/cron/12h"
	r, p := newJobRig(t)
	firstKey := func() string { return r.m.Live().FirstKey("ns", "x", edited) }
	wantEqual(t, "FirstKey of a new run", firstKey(), edited)
	r.open("crashes", time.Second).mustDo(jobCommand("x", dailyKey))
	wantEqual(t, "FirstKey with a holder", firstKey(), dailyKey)
	_, found := r.m.Live().RunHolder("ns", "x", edited, false)
	wantEqual(t, "RunHolder of another key without byTime", found, false)
	r.pass(time.Second).tick()
	for range MaxJobAttempts {
		p.failJob("x", hourlyKey)
	}
	wantEqual(t, "FirstKey after a crash and retries", firstKey(), dailyKey)
	p.completeJob("x", hourlyKey)
	wantEqual(t, "FirstKey with a mark", firstKey(), hourlyKey)

	p.failJob("y", dailyKey)
	p.failJob("y", secondKey)
	wantEqual(t, "FirstKey of an earlier run", r.m.Live().FirstKey("ns", "y", edited), dailyKey)
}

func TestMarksMatchByTimeOnlyWithTheOption(t *testing.T) {
	t.Parallel()
	const edited, malformed = "2026-12-22T00:00:00Z/cron/12h", "2026-12-22T00:00:00Z/cron/0x"
	r := newRig(t) // the lookup does not require EnableJobs
	p := r.open("a", time.Hour)
	for _, key := range []string{malformed, periodKey, secondKey, dailyKey, hourlyKey} {
		p.job("x", key, time.Hour)
	}
	p.job("y", dailyKey, time.Hour)
	for _, c := range []struct {
		key    string
		byTime bool
		want   string
	}{
		{edited, false, ""},
		{edited, true, dailyKey},
		{hourlyKey, true, hourlyKey},
		{malformed + "y", true, ""},
		{"2026-12-22T00:00:00Z/1h", true, ""},
	} {
		mark, _ := r.m.Live().RunMark("ns", "x", c.key, c.byTime)
		wantEqual(t, fmt.Sprintf("RunMark(%s, %t)", c.key, c.byTime), mark.Key, c.want)
	}
	r.apply(Command{Kind: KindEnableJobs})
	unmark := unmarkCommand("x", edited)
	wantEqual(t, "marks deleted without ByTime", p.mustDo(unmark).Entries, 0)
	unmark.Body.(*Unmark).ByTime = true
	wantEqual(t, "marks deleted with ByTime", p.mustDo(unmark).Entries, 2)
	r.wantMarks(fmt.Sprintf("x:%s x:%s x:%s y:%s", periodKey, malformed, secondKey, dailyKey))
}

func TestJobCountsOfViewAreImmutable(t *testing.T) {
	t.Parallel()
	r, p := newJobRig(t)
	p.failJob("a-retry", "k")
	p.mustDo(jobCommand("a-retry", "k"))
	p.failJob("b-failed", "k")
	p.completeJob("healthy", dailyKey)
	p.mustDo(jobCommand("hung", hourlyKey))
	r.openIn("other", "b").failJob("both", hourlyKey)
	view := r.m.View()
	wall := jobWall(2 * time.Hour)
	bytes := uint64(r.m.jobs.budget.total)
	r.pass(100 * 24 * time.Hour).tick()

	wantEqual(t, "JobCounts", view.JobCounts(wall, 3), JobCounts{
		ByState: [...]uint64{JobOK: 1, JobFailed: 1, JobRunning: 1, JobOverdue: 2},
		Failing: 3, Records: 4, Bytes: bytes, Totals: JobTotals{OK: 1, Failed: 3},
		Unhealthy: []UnhealthyJob{
			{Namespace: "ns", Name: "hung", State: JobOverdue, Scheduled: true},
			{Namespace: "other", Name: "both", State: JobOverdue, Failures: 1, Scheduled: true},
			{Namespace: "ns", Name: "a-retry", State: JobRunning, Failures: 1},
		},
	})
	for ns, want := range map[string][]uint32{"ns": {2, 1, 3}, "other": {1, 1, 1}, "n": {0, 0, 0}} {
		p := view.UnhealthyJobs(ns, wall)
		wantEqual(t, "UnhealthyJobs of "+ns, []uint32{p.Failing, p.Overdue, p.Any}, want)
	}
	wantEqual(t, "AscendJobs after a name", jobNames(view, "ns", "", "a-retry"), []string{"b-failed", "healthy"})
	wantEqual(t, "AscendJobs with a prefix", jobNames(view, "ns", "b-failed", ""), []string{"b-failed"})
}

func jobNames(v *View, ns, prefix, after string) (names []string) {
	v.AscendJobs(ns, prefix, after, func(name string) bool {
		names = append(names, name)
		return true
	})
	return names
}

// The indexed counts must match the states of the individual jobs after every entry.
func TestJobCountsMatchStatesUnderRandomWorkload(t *testing.T) {
	t.Parallel()
	var seen [JobOverdue + 1]uint64
	for seed := range uint64(10) {
		m := New()
		w := newWorkload(m, randomPick(seed))
		for range 1000 {
			m.Apply(w.entry())
			wall := jobWall(time.Duration(w.pick(3)) * time.Hour)
			var want [JobOverdue + 1]uint64
			for _, name := range workloadJobs {
				_, state := m.Live().Job("ns", name, wall)
				want[state]++
				seen[state]++
			}
			want[JobUnknown] = 0
			if got := m.Live().JobCounts(wall, 1).ByState; got != want {
				t.Fatalf("seed %d, entry %d: JobCounts returned %v, want %v", seed, m.index, got, want)
			}
		}
	}
	if slices.Contains(seen[:], 0) {
		t.Errorf("the workload reached the states %v times, want every state", seen)
	}
}

func TestJobCountsNameAJobOfEveryNamespace(t *testing.T) {
	t.Parallel()
	r, p := newJobRig(t)
	for _, name := range []string{"a", "b", "c"} {
		p.failJob(name, "k")
	}
	r.openIn("other", "b").failJob("x", "k")
	r.openIn("third", "c").failJob("y", "k")
	for limit, want := range map[int][]string{0: nil, 2: {"a", "x", "y"}, 4: {"a", "b", "x", "y"}} {
		var got []string
		for _, job := range r.m.Live().JobCounts(r.wall(), limit).Unhealthy {
			got = append(got, job.Name)
		}
		wantEqual(t, fmt.Sprintf("jobs of JobCounts with %d names", limit), got, want)
	}
}
