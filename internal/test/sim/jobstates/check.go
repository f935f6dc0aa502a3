package jobstates

import (
	"fmt"
	"slices"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/daemon/gauges"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/test/alertcheck"
	"github.com/coordd/coordd/pkg/metrics"
)

// This file compares the product's reports with the truth.

const (
	// reportBound is the bound of docs/jobs.md: an alert fires this long after a run has failed or
	// passed its deadline, at the latest.
	reportBound = 12 * time.Minute
	// alertDelay is the bound for a state that persists.
	alertDelay = 7 * time.Minute

	failingAlert    = "CoorddJobFailing"
	overdueAlert    = "CoorddJobOverdue"
	incompleteAlert = "CoorddJobRunsIncomplete"
)

func (w *world) scrape() {
	w.after(alertcheck.Interval, w.scrape)
	if w.chance(0.005) {
		w.Events["leader change"]++
		w.leader++
		w.elect()
		w.must("Scrape", w.Timeline.Scrape("", metrics.State{}))
		return
	}
	names := 0
	if w.named {
		names = 100
	}
	counts := w.machine.Live().JobCounts(w.now.UnixNano(), names)
	w.must("Scrape", w.Timeline.Scrape(fmt.Sprint("n", w.leader%3), metrics.State{Jobs: gauges.Jobs(&counts)}))
	for _, j := range w.jobs {
		reported := w.read(verb.JobGet, j.name, &coorddv1.JobGetRequest{}).(*coorddv1.JobGetReply).Job
		j.checkState(reported)
		j.checkHistory(reported.GetRecord())
		j.requireLastingStates()
	}
	w.forbid(failingAlert, func(j *job) bool { return j.failing || j.mayAlert })
	w.forbid(overdueAlert, func(j *job) bool { return j.isLate() || j.blind && (j.mayAlert || w.now.After(j.blindUntil)) })
	w.forbid(incompleteAlert, func(j *job) bool { return j.hasLeftRun() || j.mayAlert })
}

// forbid states that an alert fires only for the jobs that justify it.
func (w *world) forbid(alert string, justifies func(*job) bool) {
	if !slices.ContainsFunc(w.jobs, justifies) || w.named {
		w.Timeline.Forbid("", alert)
	}
	for _, j := range w.jobs {
		if !justifies(j) {
			w.Timeline.Forbid(j.name, alert)
		}
	}
}

func (j *job) subject() string {
	if j.w.named {
		return j.name
	}
	return ""
}

func (j *job) require(event string, alerts ...string) {
	j.w.Events[event]++
	j.w.Timeline.RequireWithin(reportBound+alertcheck.Interval, j.subject(), alerts...)
}

func (j *job) requireIfUnattempted(r *run) {
	if !r.attempted() && !r.hidden && !j.blind && j.newest != nil && r.schedule.kind != dateKeys {
		j.require("alert for a run without a start", overdueAlert, incompleteAlert)
	}
}

func (j *job) requireIfLeft(r *run) {
	if !r.done && !r.hidden {
		j.require("alert for a run that was left behind", incompleteAlert)
	}
}

func (j *job) requireIfStillFailed(r *run) {
	if !r.done && !r.hidden && r.schedule.kind != dateKeys {
		j.require("alert for a failed run", failingAlert, incompleteAlert)
	}
}

func (j *job) requireLastingStates() {
	w := j.w
	if j.failing && j.newest != nil && !j.mayAlert && w.now.Sub(j.failingSince) > alertDelay {
		w.Timeline.Require(j.subject(), failingAlert)
	}
	if j.blind && j.attempt == nil && w.now.Sub(j.blindUntil) > alertDelay {
		w.Events["alert after an edit or a restore"]++
		w.Timeline.Require(j.subject(), overdueAlert)
	}
}

func (j *job) checkState(reported *coorddv1.Job) {
	w := j.w
	if j.restored && w.now.After(j.unknownAfter) && reported.State != coorddv1.Job_OVERDUE {
		w.Events["unknown after a restore"]++
		if !reported.Unknown {
			w.fail("job.get of %s returned %v after a restore that lost the due run, want unknown", j.name, reported)
		}
	}
	if j.blind || j.newest == nil {
		return
	}
	want := coorddv1.Job_OK
	switch {
	case j.isLate():
		want = coorddv1.Job_OVERDUE
	case j.attempt != nil && j.attempt.isLatest:
		want = coorddv1.Job_RUNNING
	case j.failing:
		want = coorddv1.Job_FAILED
	}
	w.Events["state "+want.String()]++
	if reported.GetState() != want || reported.Unknown && j.epoch == 0 {
		w.fail("job.get of %s returned %v, want the state %v", j.name, reported, want)
	}
}

func (j *job) checkHistory(record *coorddv1.JobRecord) {
	w := j.w
	listed := map[string]bool{}
	for _, row := range record.GetMissed() {
		listed[row.Key] = true
		i := slices.IndexFunc(j.runs, func(r *run) bool { return r.key == row.Key })
		// The cluster expects the runs of an old schedule until the new one starts, also in a backup.
		if j.blind && j.mayAlert || i < 0 && row.ScheduledAt.AsTime().Before(j.backedUpAt) {
			continue
		}
		if i < 0 || !j.mayBeMissed(j.runs[i]) {
			w.fail("job.get of %s lists %s as missed, want only runs without an attempt: %v", j.name, row.Key, record)
		}
	}
	if j.newest == nil || j.schedule.kind == dateKeys || len(listed) == 10 {
		return
	}
	for _, r := range j.runs[max(0, j.newest.index-10):j.newest.index] {
		if !r.attempted() && !r.hidden && w.now.Sub(r.leftAt) < reportWindow && !listed[r.key] {
			w.fail("job.get of %s returned %v, want %s among the missed runs", j.name, record, r.key)
		}
	}
}

// checkCounter compares the counter of missed runs, which lags while an attempt runs.
func (w *world) checkCounter() {
	if !w.exact || slices.ContainsFunc(w.jobs, func(j *job) bool { return j.attempt != nil }) {
		return
	}
	w.Events["counter"]++
	if got, want := w.missed.Total(), uint64(w.Events["missed run"]); got != want {
		w.fail("the counter of missed runs is %d, want %d", got, want)
	}
}
