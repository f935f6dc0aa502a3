package machine

import (
	"slices"
	"time"
)

// PeriodLead is how long before its time a period begins, at most half its length.
const PeriodLead = int64(150 * time.Second)

// NextRun returns the time of a cron expression's first run after a time, in Unix nanoseconds. It
// reports false for an invalid expression or zone.
type NextRun func(cron, zone string, after int64) (int64, bool)

// ResumeJobs prepares the state of a backup for a restore at the given wall time. The lost cluster
// may have completed any run since the backup, so those runs become unknown instead of overdue or
// missed. The result depends on next, so only the member that creates the new cluster may call it.
func (m *Machine) ResumeJobs(wall int64, next NextRun) {
	if !m.hasReserves() {
		return
	}
	for _, lock := range slices.Clone(m.jobs.records.Keys()) {
		r, ok := m.jobs.record(lock)
		if !ok || !r.Current().Scheduled() {
			continue
		}
		r.followRuns()
		_, held := m.jobs.held.Get(lock)
		if held {
			m.jobs.held.Set(lock, true) // only the holder's report can tell how the attempt ended
		}
		resumes := r.firstRunAfter(wall, next)
		if resumes <= r.expected() {
			continue
		}
		// The runs that were overdue at the backup stay missed. A running attempt may be one of them.
		if spans := r.MissedRuns(m.wall); !held && len(spans) > len(r.missed) {
			r.missRuns(spans[len(spans)-1].End, m.wall)
		}
		r.resumes = resumes
		m.storeJob(lock, &r)
	}
}

// firstRunAfter returns the time of the first run that cannot have started by wall.
func (r *JobRecord) firstRunAfter(wall int64, next NextRun) int64 {
	run := r.current
	if !run.Cron {
		wall += min(PeriodLead, run.Length/2)
	}
	if wall < run.end() {
		return run.end()
	}
	if at, ok := next(r.Cron, r.Zone, wall); ok {
		return at
	}
	return run.Time + ((wall-run.Time)/run.Length+1)*run.Length
}
