package machine

import (
	"strings"
	"time"
)

const (
	runTimeLayout = "2006-01-02T15:04:05Z"
	cronInfix     = "cron/"

	// These years keep every due time within the range of Unix nanoseconds.
	firstRunYear = 1970
	lastRunYear  = 2200

	// A run may start late by a tenth of its key's length, within these bounds.
	shortestLateness = int64(time.Minute)
	longestLateness  = int64(15 * time.Minute)
)

// ScheduledRun is the content of a cron key, such as 2026-12-22T01:00:00Z/cron/24h, or of a period
// key, such as 2026-12-22T00:00:00Z/24h. The zero value represents any other key.
type ScheduledRun struct {
	Time   int64 // Unix nanoseconds
	Length int64 // nanoseconds
	Cron   bool  // false for a period key
}

// ParseRun parses a job key. The accepted format is part of the replicated behavior.
func ParseRun(key string) ScheduledRun {
	timeText, lengthText, _ := strings.Cut(key, "/")
	// Fractions are excluded because ParseDuration computes them in floating point.
	if len(timeText) != len(runTimeLayout) || strings.ContainsAny(lengthText, ".+") {
		return ScheduledRun{}
	}
	at, err := time.Parse(runTimeLayout, timeText)
	if err != nil || at.Year() < firstRunYear || at.Year() > lastRunYear {
		return ScheduledRun{}
	}
	lengthText, cron := strings.CutPrefix(lengthText, cronInfix)
	length, err := time.ParseDuration(lengthText)
	if err != nil || length < time.Second || int64(length) > MaxKeep {
		return ScheduledRun{}
	}
	return ScheduledRun{Time: at.UnixNano(), Length: int64(length), Cron: cron}
}

// Scheduled reports whether the key was a cron key or a period key.
func (r ScheduledRun) Scheduled() bool { return r.Length != 0 }

// end returns the time of the following run.
func (r ScheduledRun) end() int64 { return r.Time + r.Length }

// NextDue returns when the following run is due, in Unix nanoseconds, or 0 without a schedule. A
// periodic job may run at any time in the following period.
func (r ScheduledRun) NextDue() int64 {
	if r.Cron {
		return r.Time + r.Length
	}
	return r.Time + 2*r.Length
}

// OverdueAfter returns the time by which a later run must have started, in Unix nanoseconds, or 0
// without a schedule.
func (r ScheduledRun) OverdueAfter() int64 {
	if !r.Scheduled() {
		return 0
	}
	return r.NextDue() + min(max(r.Length/10, shortestLateness), longestLateness)
}

// supersedes reports whether r replaces old as a job's latest run at the given wall time.
func (r ScheduledRun) supersedes(old ScheduledRun, wall int64) bool {
	future := after(wall, int64(time.Hour))
	switch {
	case !r.Scheduled() || !old.Scheduled():
		return r.Scheduled()
	case r.Time == old.Time:
		// If two schedules share a lock name, the more frequent one is due first.
		return r.NextDue() <= old.NextDue()
	case old.Time > future && r.Time <= future:
		// One mistyped key or wrong clock must not disable overdue detection for years.
		return true
	}
	return r.Time > old.Time
}

func (r *ScheduledRun) fields(f *fields) {
	f.int(&r.Time)
	f.int(&r.Length)
	f.bool(&r.Cron)
}

// SameRun reports whether two keys identify one run. With byTime, all cron keys with the same
// scheduled time do.
func SameRun(a, b string, byTime bool) bool {
	if a == b || !byTime {
		return a == b
	}
	x := ParseRun(a)
	y := ParseRun(b)
	return x.Cron && y.Cron && x.Time == y.Time
}

// runMarks calls f for the marks of key's run, in key order, until f returns false.
func (s *state) runMarks(lock, key string, byTime bool, f func(id string, k *Mark) bool) {
	if !byTime || !ParseRun(key).Cron {
		id := lock + "\x00" + key
		if k, ok := s.marks.Get(id); ok {
			f(id, k)
		}
		return
	}
	prefix := lock + "\x00" + key[:len(runTimeLayout)] + "/" + cronInfix
	s.marks.Ascend(prefix, func(id string, k *Mark) bool {
		return strings.HasPrefix(id, prefix) && (!ParseRun(k.Key).Cron || f(id, k))
	})
}

// runMarked reports whether key's run has a mark.
func (s *state) runMarked(lock, key string, byTime bool) (marked bool) {
	s.runMarks(lock, key, byTime, func(string, *Mark) bool {
		marked = true
		return false
	})
	return marked
}
