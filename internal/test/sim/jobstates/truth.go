package jobstates

import (
	"slices"
	"time"
)

// This file updates what is true about a job. It does not read the product's state.

// reportWindow is how long docs/jobs.md lets the cluster report a run that was left behind.
const reportWindow = 30 * time.Minute

// noteStart reports whether no later run has started.
func (j *job) noteStart(r *run) (isLatest bool) {
	w := j.w
	if r == nil {
		w.Events["manual key"]++
		return false
	}
	if !r.attempted() {
		r.startedAt = w.now
	}
	if j.newest != nil && r.index < j.newest.index {
		w.Events["start of an older run"]++
		return false
	}
	for _, earlier := range slices.Backward(j.runs[:r.index]) {
		if !earlier.leftAt.IsZero() {
			break
		}
		earlier.leftAt = w.now
		earlier.hidden = earlier.hidden || j.newest == nil || j.blind
		if !earlier.done {
			j.lastLeft = w.now
		}
		if !earlier.attempted() && !earlier.hidden && r.schedule.kind != dateKeys {
			w.Events["missed run"]++
			w.after(reportBound, func() { j.requireIfLeft(earlier) })
		}
	}
	if j.blind && j.mayAlert {
		j.lastLeft = w.now
	}
	j.newest = r
	j.blind = false
	j.restored = false
	return true
}

func (j *job) noteEnd(a *attempt, success bool) {
	w := j.w
	r := a.run
	switch {
	case r == nil:
		return
	case success:
		r.done = true
	case a.isLatest && !r.failed:
		w.after(reportBound, func() { j.requireIfStillFailed(r) })
	}
	r.failed = !success
	if a.isLatest {
		if !j.failing {
			j.failingSince = w.now
		}
		j.failing = !success
		j.mayAlert = j.mayAlert && j.blind
	}
}

func (j *job) becomeBlind(until time.Time, mayAlert bool) {
	j.blind = true
	j.blindUntil = until
	j.mayAlert = mayAlert
	j.restored = false
	if j.newest != nil {
		j.newest.hidden = true
	}
}

// isLate reports whether a run has not started by its deadline, and no later run has started.
func (j *job) isLate() bool {
	if j.newest == nil || j.schedule.kind == dateKeys {
		return false
	}
	next := j.newest.index + 1
	return next < len(j.runs) && j.w.now.After(j.runs[next].deadline)
}

// mayBeMissed reports whether a run has no attempt, or was overdue when the restored backup was saved.
func (j *job) mayBeMissed(r *run) bool {
	return !r.attempted() || r.deadline.Before(j.backedUpAt) && r.startedAt.After(j.backedUpAt)
}

func (r *run) attempted() bool { return !r.startedAt.IsZero() }

// hasLeftRun reports whether the job has recently left a run behind, and some run is still incomplete.
func (j *job) hasLeftRun() bool {
	return j.w.now.Sub(j.lastLeft) <= reportWindow &&
		slices.ContainsFunc(j.runs, func(r *run) bool { return (!r.done || r.hidden) && !r.leftAt.IsZero() })
}
