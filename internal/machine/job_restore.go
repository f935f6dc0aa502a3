package machine

import "time"

// PeriodLead is how long before its time a period begins, at most half its length.
const PeriodLead = int64(150 * time.Second)

// NextRun returns the time of a cron expression's first run after a time, in Unix nanoseconds. It
// reports false for an invalid expression or zone.
type NextRun func(cron, zone string, after int64) (int64, bool)

// ResumeJobs prepares the state of a backup for a restore at the given wall time. The lost cluster
// may have completed any run since the backup, so those runs become unknown instead of overdue or
// missed. The result depends on next, so only the member that creates the new cluster may call it.
// A recovery does not, because its state is current and the runs of its outage were really missed.
func (m *Machine) ResumeJobs(wall int64, next NextRun) {
	if !m.finished050() {
		return
	}
	for _, lock := range m.jobs.records.Keys() {
		if r, ok := m.jobs.record(lock); ok && r.Current().Scheduled() {
			m.resumeJob(lock, &r, wall, next)
		}
	}
	// Only the holder's report can tell how a scheduled attempt ended.
	for _, lock := range m.jobs.held.Keys() {
		if h, running := m.runningAttempt(lock); running && ParseRun(h.Metadata[JobKeyMetadata]).Scheduled() {
			m.jobs.held.Set(lock, true)
		}
	}
}

func (m *Machine) resumeJob(lock string, r *JobRecord, wall int64, next NextRun) {
	r.followRuns()
	if h, running := m.runningAttempt(lock); running {
		r.missed, _ = r.missed.without(newJobStart(h.Metadata[JobKeyMetadata], h.Metadata, wall))
		r.noteSpans()
	} else if spans := r.MissedRuns(m.wall); len(spans) > len(r.missed) {
		r.missRuns(spans[len(spans)-1].End, m.wall) // these runs were overdue at the backup
	}
	if first := r.firstRunAfter(wall, next); first > r.expected() {
		r.resumes = first
	}
	m.storeJob(lock, r)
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
