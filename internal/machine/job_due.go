package machine

import (
	"cmp"
	"time"
)

// This file decides which run determines a job's state once the upgrade is finished.

// earliestStart bounds how long before its time a run starts, with clock skew and a period's lead.
const earliestStart = int64(5 * time.Minute)

// jobStart describes the start of an attempt.
type jobStart struct {
	key        string
	run        ScheduledRun
	cron, zone string
	wall       int64
}

func newJobStart(key string, metadata map[string]string, wall int64) jobStart {
	s := jobStart{key: key, run: ParseRun(key), wall: wall}
	if s.run.Cron && metadata[JobCronMetadata] != "" {
		s.cron = metadata[JobCronMetadata]
		s.zone = metadata[JobZoneMetadata]
	}
	return s
}

func (s jobStart) hasExpression(cron, zone string) bool {
	return s.cron == cron && cmp.Or(s.zone, "UTC") == cmp.Or(zone, "UTC")
}

// Current returns the run that determines the job's state, or the zero value without a schedule.
func (h *jobHeader) Current() ScheduledRun {
	if h.followsRuns {
		return h.current
	}
	return h.Latest
}

// expected returns the time of the first run that must follow the current one.
func (h *jobHeader) expected() int64 { return max(h.Current().end(), h.resumes) }

// NextDue is like [ScheduledRun.NextDue], but omits the runs that a restore made unknown.
func (h *jobHeader) NextDue() int64 { return h.Current().NextDue() + h.expected() - h.Current().end() }

// OverdueAfter is like [ScheduledRun.OverdueAfter], but omits the same runs as NextDue.
func (h *jobHeader) OverdueAfter() int64 {
	return h.Current().OverdueAfter() + h.expected() - h.Current().end()
}

// LostInRestore reports whether the run that is due at wall preceded a restore of an older backup.
func (h *jobHeader) LostInRestore(wall int64) bool {
	return h.Current().OverdueAfter() < wall && wall <= h.OverdueAfter()
}

// followRuns converts a record of release 0.4.0, in which the last attempt determines the state.
func (r *JobRecord) followRuns() {
	if r.followsRuns {
		return
	}
	r.followsRuns = true
	r.current = r.Latest
	if len(r.Attempts) > 0 && !r.Latest.Scheduled() {
		r.currentKey = r.Attempts[0].Key
	}
}

// begin makes the run of a start the current one, and returns the runs that were missed before it.
// If the run is older than the current one, begin changes nothing and reports false.
func (r *JobRecord) begin(s jobStart) (missed []RunSpan, isCurrent bool) {
	switch {
	case r.isOlder(s):
		return nil, false
	case !s.run.Scheduled():
		r.currentKey = s.key
		return nil, true
	case s.run == r.current:
		// A retry by time has the first attempt's key, which its own expression may contradict.
		if r.Cron == "" {
			r.setSchedule(s)
		}
		return nil, true
	}
	continues := r.hasSchedule(s)
	if r.current.Scheduled() && s.run.Time > r.current.Time {
		r.leaveFailedRun()
		if continues {
			missed = r.missRuns(min(s.run.Time, s.wall), s.wall)
		}
	}
	if !continues || s.cron != "" {
		r.setSchedule(s)
	}
	if !continues || s.run.end() >= r.resumes {
		r.resumes = 0
	}
	r.current = s.run
	r.currentKey = ""
	return missed, true
}

func (r *JobRecord) setSchedule(s jobStart) {
	r.Cron = s.cron
	r.Zone = s.zone
}

// isOlder reports whether a start belongs to an earlier run than the current one. A manual run of a
// scheduled job, and a run that is not due yet, count as earlier.
func (r *JobRecord) isOlder(s jobStart) bool {
	future := after(s.wall, earliestStart)
	switch {
	case !s.run.Scheduled():
		return r.current.Scheduled() || r.isOlderKey(s)
	case !r.current.Scheduled():
		return false
	case r.current.Time > future: // one mistyped key must not hide all runs until its time
		return s.run.Time > future && s.run.Time < r.current.Time
	case s.run.Time > future:
		// The next run can be done ahead of its time, and its scheduled start then makes no attempt.
		return s.run.Time != r.current.end() || r.Failures > 0
	case s.run.Time >= r.current.Time:
		return false
	}
	// The present run of a slower schedule has an earlier time than the last run of the old schedule.
	isPresent := s.wall < s.run.end()
	namesSchedule := s.cron != "" || !s.run.Cron
	return !isPresent || r.hasSchedule(s) || !namesSchedule && s.wall < r.current.end()
}

// hasSchedule reports whether a start is known to have the schedule of the current run.
func (r *JobRecord) hasSchedule(s jobStart) bool {
	switch {
	case !r.current.Scheduled() || s.run.Cron != r.current.Cron:
		return false
	case s.cron != "" && r.Cron != "":
		return s.hasExpression(r.Cron, r.Zone)
	case s.run.Cron && s.run.Time == r.current.end():
		return true
	}
	// Explicit keys, periods and clients up to 0.3.0 have no expression.
	return s.run.Length == r.current.Length && (s.run.Time-r.current.Time)%s.run.Length == 0
}
