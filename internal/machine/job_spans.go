package machine

import "slices"

// This file tracks the scheduled runs that a job has left behind without completing them.

// RunSpan is a series of consecutive runs of one schedule. The machine evaluates no cron expression,
// because time zone rules can differ between nodes. A reader lists the runs.
type RunSpan struct {
	First      ScheduledRun // Length is that of a neighboring run
	End        int64        // the runs have earlier times, in Unix nanoseconds
	Cron, Zone string       // empty if unknown
	Wall       int64        // when the cluster noticed the last of the runs
}

// IsEmpty reports whether the span has no run.
func (s RunSpan) IsEmpty() bool { return s.First.Time >= s.End }

// contains reports whether the run of a start belongs to the span.
func (s RunSpan) contains(start jobStart) bool {
	run := start.run
	switch {
	case !run.Scheduled() || run.Cron != s.First.Cron || run.Time < s.First.Time || run.Time >= s.End:
		return false
	case s.Cron == "":
		return run.Length == s.First.Length
	}
	return start.cron == "" || start.hasExpression(s.Cron, s.Zone)
}

// runSpans lists at most MaxJobSpans spans, in the order in which the cluster noticed them.
type runSpans []RunSpan

// with adds a span, and extends the last span instead if the new one continues it.
func (list runSpans) with(s RunSpan) runSpans {
	if s.IsEmpty() {
		return list
	}
	if n := len(list) - 1; n >= 0 && list[n].End == s.First.Time && list[n].Cron == s.Cron && list[n].Zone == s.Zone &&
		list[n].First.Cron == s.First.Cron && list[n].First.Length == s.First.Length {
		s.First = list[n].First
		s.Wall = max(s.Wall, list[n].Wall)
		list = list[:n]
	}
	return append(list[max(0, len(list)-MaxJobSpans+1):], s)
}

// without removes the run of a start, and also returns that run as a span if the list had it.
func (list runSpans) without(start jobStart) (rest runSpans, removed RunSpan) {
	for _, s := range list {
		if !s.contains(start) {
			rest = rest.with(s)
			continue
		}
		before, following := s, s
		before.End = start.run.Time
		following.First.Time = start.run.end()
		rest = rest.with(before).with(following)
		removed = s
		removed.First = start.run
		removed.End = start.run.end()
	}
	return rest, removed
}

// latest returns the latest time at which the cluster noticed a span, or 0.
func (list runSpans) latest() (wall int64) {
	for _, s := range list {
		wall = max(wall, s.Wall)
	}
	return wall
}

// span returns the runs of the current schedule from the time first until before the time end.
func (r *JobRecord) span(first, end, wall int64) RunSpan {
	s := RunSpan{First: r.Current(), End: end, Cron: r.Cron, Zone: r.Zone, Wall: wall}
	s.First.Time = first
	return s
}

// MissedRuns returns the spans of runs without an attempt, including those that make the job overdue.
func (r *JobRecord) MissedRuns(wall int64) []RunSpan {
	if !r.Current().Scheduled() || wall <= r.OverdueAfter() {
		return r.missed
	}
	allowance := r.OverdueAfter() - r.expected()
	return append(slices.Clip(r.missed), r.span(r.expected(), wall-allowance, wall))
}

// missRuns records and returns the runs after the current one and before the time end as missed.
func (r *JobRecord) missRuns(end, wall int64) (added runSpans) {
	added = added.with(r.span(r.expected(), end, wall))
	if len(added) == 0 {
		return nil
	}
	for _, a := range r.Attempts { // a run can be attempted ahead of its time
		added, _ = added.without(newJobStart(a.Key, nil, wall))
	}
	for _, s := range added {
		r.missed = r.missed.with(s)
	}
	r.noteSpans()
	return added
}

// leaveFailedRun records the current run as failed, unless it was completed.
func (r *JobRecord) leaveFailedRun() {
	if r.Failures == 0 {
		return
	}
	var firstFailure int64
	for _, a := range r.Attempts {
		if a.Outcome != OutcomeOK && ParseRun(a.Key).Time == r.current.Time {
			firstFailure = a.Wall
		}
	}
	if firstFailure != 0 {
		r.failed = r.failed.with(r.span(r.current.Time, r.current.end(), firstFailure))
		r.noteSpans()
	}
}

// settle updates the spans for an attempt that has ended, and deletes those that are too old.
func (r *JobRecord) settle(start jobStart, a *JobAttempt, isCurrent bool) {
	var wasMissed RunSpan
	r.missed, wasMissed = r.missed.without(start)
	if a.Outcome == OutcomeOK {
		r.failed, _ = r.failed.without(start)
	} else if !isCurrent {
		r.failed = r.failed.with(wasMissed)
	}
	isOld := func(s RunSpan) bool { return !isRecent(s.Wall, a.Wall) }
	r.failed = slices.DeleteFunc(r.failed, isOld)
	// A missed run also stays in the history for as long as the attempt that followed it.
	oldest := r.Attempts[len(r.Attempts)-1]
	r.missed = slices.DeleteFunc(r.missed, func(s RunSpan) bool { return isOld(s) && s.Wall < oldest.Wall-oldest.Duration })
	r.noteSpans()
}

func (r *JobRecord) noteSpans() {
	r.missedAt = r.missed.latest()
	r.failedAt = r.failed.latest()
}

// isRecent reports whether a run that was left behind at the time noticed is still reported at wall.
func isRecent(noticed, wall int64) bool { return noticed != 0 && noticed > wall-JobReportWindow }

// MissedRecently reports whether the job has left a run without an attempt within JobReportWindow.
func (h *jobHeader) MissedRecently(wall int64) bool { return isRecent(h.missedAt, wall) }

// FailedRecently reports whether a run failed within JobReportWindow, and a later run started
// before the failed one was completed.
func (h *jobHeader) FailedRecently(wall int64) bool { return isRecent(h.failedAt, wall) }

func (list *runSpans) fields(f *fields) {
	n := uint64(len(*list))
	f.uint(&n)
	if n > MaxJobSpans {
		f.r.fail("too many spans in a job record")
		return
	}
	if f.reads && n > 0 {
		*list = make(runSpans, n)
	}
	for i := range *list {
		s := &(*list)[i]
		s.First.fields(f)
		f.int(&s.End)
		f.string(&s.Cron)
		f.string(&s.Zone)
		f.int(&s.Wall)
	}
}
