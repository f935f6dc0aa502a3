package machine

import (
	"slices"
	"strings"

	"github.com/coordd/coordd/pkg/locks"
)

// JobState summarizes a job. If several states apply, the highest one is reported.
type JobState uint8

// Job states.
const (
	// JobUnknown means that the job has no record and is not running, or that jobs are not enabled.
	JobUnknown JobState = iota
	// JobOK means that the current run was completed.
	JobOK
	// JobFailed means that the last attempt of the current run failed or was lost.
	JobFailed
	// JobRunning means that an attempt of the current run holds the lock.
	JobRunning
	// JobOverdue means that a scheduled run has not started in time.
	JobOverdue
)

// state returns the state of a job at a wall time. The header must include the running attempt.
func (h *jobHeader) state(running bool, wall int64) JobState {
	switch {
	case h.Latest.Scheduled() && wall > h.OverdueAfter():
		return JobOverdue
	case running:
		return JobRunning
	case h.Failures > 0:
		return JobFailed
	case h.fence != 0:
		return JobOK
	}
	return JobUnknown
}

// runningAttempt returns the hold that is running a job. The holder of a canceled grant or of a
// completed run is about to release the lock, and does not count.
func (s *state) runningAttempt(lock string) (locks.Hold, bool) {
	canceled, held := s.jobs.held.Get(lock)
	if !held || canceled || !s.jobs.enabled {
		return locks.Hold{}, false
	}
	h, _ := s.locks.FirstHold(lock)
	return h, !s.runMarked(lock, h.Metadata[JobKeyMetadata], runsByTime(&h))
}

// job returns a job's record, updated by the start of a running attempt, and the job's state.
func (s *state) job(lock string, wall int64) (JobRecord, JobState) {
	r, _ := s.jobs.record(lock)
	h, running := s.runningAttempt(lock)
	if running {
		if s.finished050() {
			r.followRuns()
		}
		start := newJobStart(h.Metadata[JobKeyMetadata], h.Metadata, s.wall-(s.now-h.Since))
		_, running = r.start(start, h.Metadata, wall)
		r.missed, _ = r.missed.without(start)
	}
	return r, r.state(running, wall)
}

// jobState is like job, but does not decode the history of an idle job.
func (s *state) jobState(lock string, wall int64) (h jobHeader, _ JobState) {
	if _, held := s.jobs.held.Get(lock); held {
		r, state := s.job(lock, wall)
		return r.jobHeader, state
	}
	if e, ok := s.jobs.records.Get(lock); ok {
		h = e.header()
	}
	return h, h.state(false, wall)
}

// JobsEnabled reports whether attempts are recorded.
func (v *View) JobsEnabled() bool { return v.s.jobs.enabled }

// JobRecord returns a job's stored record, which describes only attempts that have ended.
func (v *View) JobRecord(ns, name string) (JobRecord, bool) { return v.s.jobs.record(keyOf(ns, name)) }

// Job returns a job's record and its state at wall, in Unix nanoseconds. The record includes the
// start of a running attempt, so a job that hangs in its first run also becomes overdue.
func (v *View) Job(ns, name string, wall int64) (JobRecord, JobState) {
	return v.s.job(keyOf(ns, name), wall)
}

// JobUnknown reports whether the cluster cannot tell the result of the run that is due at wall.
func (v *View) JobUnknown(ns, name string, wall int64) bool {
	h, state := v.s.jobState(keyOf(ns, name), wall)
	switch {
	case h.fence != 0:
		return h.LostInRestore(wall)
	case state == JobUnknown:
		return true
	}
	// A first attempt is running, unless earlier attempts were not recorded.
	marked := false
	v.AscendMarks(ns, name, "", func(k *Mark) bool {
		marked = k.Name == name
		return false
	})
	return marked
}

// JobNeedsAttention reports whether a job is failing or overdue, or has missed a run recently.
func (v *View) JobNeedsAttention(ns, name string, wall int64) bool {
	h, state := v.s.jobState(keyOf(ns, name), wall)
	return h.needsAttention(state, wall)
}

func (h *jobHeader) needsAttention(state JobState, wall int64) bool {
	return h.Failures > 0 || state == JobOverdue || h.MissedRecently(wall)
}

// JobState returns the same state as Job at a lower cost.
func (v *View) JobState(ns, name string, wall int64) JobState {
	_, state := v.s.jobState(keyOf(ns, name), wall)
	return state
}

// AscendJobs calls f for the names that have a record, have the prefix and sort after the given
// name, in order, until f returns false.
func (v *View) AscendJobs(ns, prefix, after string, f func(name string) bool) {
	begin := keyOf(ns, prefix)
	v.s.jobs.records.Ascend(max(begin, keyOf(ns, after)+"\x00"), func(lock string, _ encodedJob) bool {
		return strings.HasPrefix(lock, begin) && f(keyName(lock))
	})
}

// RunMark returns the mark of key's run (see SameRun). The mark of key itself has priority, so that
// a holder recognizes its own completion. Otherwise RunMark returns the earliest mark.
func (v *View) RunMark(ns, name, key string, byTime bool) (mark Mark, found bool) {
	v.s.runMarks(keyOf(ns, name), key, byTime, func(_ string, k *Mark) bool {
		if !found || k.Key == key || k.Fence < mark.Fence {
			mark = *k
		}
		found = true
		return k.Key != key
	})
	return mark, found
}

// RunHolder returns the live, exclusive holder whose job key identifies the same run as key.
func (v *View) RunHolder(ns, name, key string, byTime bool) (HolderInfo, bool) {
	h, ok := v.s.locks.FirstHold(keyOf(ns, name))
	if !ok || !h.Live() || !isJob(&h) || !SameRun(key, h.Metadata[JobKeyMetadata], byTime) {
		return HolderInfo{}, false
	}
	return v.s.holderInfo(&h), true
}

// FirstKey returns the stable key of a run that is identified by its scheduled time: the key of the
// run's mark, first attempt or holder, in that order. Without any of these, FirstKey returns key.
func (v *View) FirstKey(ns, name, key string) string {
	if k, ok := v.RunMark(ns, name, key, true); ok {
		return k.Key
	}
	r, _ := v.JobRecord(ns, name)
	if SameRun(key, r.FirstKey, true) {
		return r.FirstKey
	}
	for _, a := range slices.Backward(r.Attempts) { // the run may be older than the latest one
		if SameRun(key, a.Key, true) {
			return a.Key
		}
	}
	if h, ok := v.RunHolder(ns, name, key, true); ok {
		return h.Metadata[JobKeyMetadata]
	}
	return key
}
