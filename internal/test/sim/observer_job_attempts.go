package sim

import (
	"slices"

	replicated "github.com/coordd/coordd/internal/machine"
)

// jobObserver derives the attempts of scheduled jobs from commands and lock transitions. Unlike the
// state machine, the observer keeps every attempt and parses no key.
type jobObserver struct {
	o               *observer
	runs            map[string]jobRun               // by key
	metadata        map[ticketKey]map[string]string // of each acquire
	confirmedByTime map[uint64]bool                 // by fencing token

	enabledAt uint64 // index of the first EnableJobs, or 0
	wall      int64  // of the latest entry whose leader had a wall clock
	live      []*seenAttempt
	history   map[string][]*seenAttempt // by lock, oldest first, since the last job.forget
	outcomes  map[replicated.JobOutcome]uint64
}

// seenAttempt is one hold of a scheduled job's lock.
type seenAttempt struct {
	replicated.JobAttempt
	lock     string
	run      jobRun
	ticket   ticketKey
	metadata map[string]string
	since    int64
	canceled bool
}

func newJobObserver(o *observer) *jobObserver {
	return &jobObserver{
		o:               o,
		runs:            map[string]jobRun{},
		metadata:        map[ticketKey]map[string]string{},
		confirmedByTime: map[uint64]bool{},
		history:         map[string][]*seenAttempt{},
		outcomes:        map[replicated.JobOutcome]uint64{},
	}
}

// find returns the first live attempt that matches, or nil.
func (j *jobObserver) find(matches func(*seenAttempt) bool) *seenAttempt {
	if i := slices.IndexFunc(j.live, matches); i >= 0 {
		return j.live[i]
	}
	return nil
}

func (j *jobObserver) byFence(fence uint64) *seenAttempt {
	return j.find(func(a *seenAttempt) bool { return a.Fence == fence })
}

func (j *jobObserver) byTicket(t ticketKey) *seenAttempt {
	return j.find(func(a *seenAttempt) bool { return a.ticket == t })
}

func (j *jobObserver) byLock(lock string) *seenAttempt {
	return j.find(func(a *seenAttempt) bool { return a.lock == lock })
}

// markedKeys returns the keys under which a run is marked at an index.
func (j *jobObserver) markedKeys(lock string, run jobRun, byTime bool, index uint64) (keys []string) {
	for _, k := range j.o.allMarks {
		if k.lock == lock && k.existsAt(index) && run.matches(j.runs[k.key], byTime) {
			keys = append(keys, k.key)
		}
	}
	return keys
}

// skips reports whether a holder's run is already done.
func (j *jobObserver) skips(a *seenAttempt) bool {
	byTime := a.metadata[replicated.JobByTimeMetadata] != ""
	return len(j.markedKeys(a.lock, a.run, byTime, j.o.applied)) > 0
}

// beginEntry registers an entry's grants, and ends the holds that expired before its commands.
func (j *jobObserver) beginEntry(cmds []replicated.Command, res *replicated.Result) {
	if j == nil {
		return
	}
	for i, c := range cmds {
		// After a resume, a rejected request of the previous process may have the same seq.
		if acquiresScheduledLock(c) && res.Replies[i].Code == replicated.OK {
			j.metadata[ticketKey{c.Session, c.Seq}] = c.Body.(*replicated.Acquire).Metadata
		}
	}
	for i := range res.Changes {
		if slices.Contains(scheduledLocks, res.Changes[i].Name) {
			j.transition(&res.Changes[i])
		}
	}
}

func (j *jobObserver) transition(c *replicated.Change) {
	ticket := ticketKey{c.Session, c.Ticket}
	switch c.Kind {
	case replicated.TransitionGranted:
		key := j.metadata[ticket][replicated.JobKeyMetadata]
		j.live = append(j.live, &seenAttempt{
			JobAttempt: replicated.JobAttempt{Key: key, Owner: c.Owner, Fence: c.Fence},
			lock:       c.Name,
			run:        j.runs[key],
			ticket:     ticket,
			metadata:   j.metadata[ticket],
			since:      c.At,
		})
	case replicated.TransitionRefenced:
		j.byTicket(ticket).Fence = c.Fence
		j.o.w.operated("attempt resumed")
	case replicated.TransitionExpired:
		j.end(j.byFence(c.Fence), "expired", replicated.OutcomeLost, c.Reason)
	}
}

// command applies a command. The other observers must not have seen that command yet.
func (j *jobObserver) command(c *replicated.Command, r *replicated.Reply) {
	if j == nil || r.Code != replicated.OK {
		return
	}
	if s := j.o.sessions[c.Session]; s != nil && s.replies[c.Seq] != 0 {
		return // a duplicate
	}
	switch c.Kind {
	case replicated.KindEnableJobs:
		j.enable()
	case replicated.KindLockDone:
		j.complete(j.byFence(c.Body.(*replicated.Done).Fence))
	case replicated.KindLockFail:
		j.failed(c.Body.(*replicated.Fail))
	case replicated.KindLockRelease:
		j.end(j.byFence(c.Body.(*replicated.Release).Fence), "released", replicated.OutcomeFailed, "released")
	case replicated.KindLockForceRelease:
		force := c.Body.(*replicated.Force)
		reason := replicated.ReasonForced
		if force.Reason != "" {
			reason += ": " + force.Reason
		}
		j.end(j.byFence(force.Fence), "force-released", replicated.OutcomeLost, reason)
	case replicated.KindLockHandOver:
		if r.Lock.State == replicated.StateHandedOver {
			j.end(j.byFence(c.Body.(*replicated.HandOver).Fence), "handed over", replicated.OutcomeFailed, "handed over")
		}
	case replicated.KindSessionClose:
		for _, a := range slices.Clone(j.live) {
			if a.ticket.session == c.Session {
				j.end(a, "closed", replicated.OutcomeFailed, "session closed")
			}
		}
	case replicated.KindLockCancel:
		a := j.byTicket(ticketKey{c.Session, c.Body.(*replicated.Cancel).Ticket})
		if a != nil && r.Lock.State == replicated.StateAlreadyGranted {
			a.canceled = j.enabledAt != 0 // until then, a cancel has the same effect as on an old node
		}
	case replicated.KindJobForget:
		j.forget(c.Name, r.Lock.Entries)
	}
}

func (j *jobObserver) enable() {
	if j.enabledAt != 0 {
		return
	}
	j.enabledAt = j.o.index
	j.o.w.operated("jobs enabled")
	if len(j.live) > 0 {
		j.o.w.operated("jobs enabled during an attempt")
	}
}

// complete checks that a run completes once.
func (j *jobObserver) complete(a *seenAttempt) {
	if a == nil {
		return // observer.done reports a completion without a hold
	}
	o := j.o
	if keys := j.markedKeys(a.lock, a.run, j.confirmedByTime[a.Fence], o.index); len(keys) > 0 {
		o.w.fail("entry %d completes %s of %s after %v, want one completion", o.index, a.Key, a.lock, keys)
	}
	if len(j.markedKeys(a.lock, a.run, true, o.index)) > 0 {
		o.w.operated("two schedules completed one time")
	}
	j.end(a, "completed", replicated.OutcomeOK, "")
}

func (j *jobObserver) failed(report *replicated.Fail) {
	if a := j.byFence(report.Fence); a != nil {
		a.HasExitCode = report.HasExitCode
		a.ExitCode = report.ExitCode
		j.end(a, "failed", replicated.OutcomeFailed, report.Reason)
	}
}

func (j *jobObserver) forget(lock string, deleted uint64) {
	if want := uint64(min(1, len(j.history[lock]))); deleted != want {
		j.o.w.fail("entry %d: job.forget of %s deleted %d records, want %d", j.o.index, lock, deleted, want)
	}
	if deleted > 0 {
		j.o.w.operated("job forgotten")
	}
	delete(j.history, lock)
}

// end ends an attempt. a is nil if the hold had already ended or belongs to no scheduled job.
func (j *jobObserver) end(a *seenAttempt, how string, outcome replicated.JobOutcome, reason string) {
	if a == nil {
		return
	}
	j.live = slices.DeleteFunc(j.live, func(other *seenAttempt) bool { return other == a })
	switch w := j.o.w; {
	case j.enabledAt == 0:
		w.operated("attempt before jobs are enabled")
	case a.canceled:
		w.operated("canceled grant not recorded")
	case j.skips(a):
		w.operated("skipped run not recorded")
	default:
		w.operated("attempt " + how)
		a.Outcome = outcome
		a.Reason = reason
		a.Wall = j.wall
		a.Duration = j.o.now - a.since
		j.record(a)
	}
}

func (j *jobObserver) record(a *seenAttempt) {
	history := j.history[a.lock]
	if a.run.time != 0 && a.run.time < latestRun(history).time {
		j.o.w.operated("attempt for an earlier time")
	}
	if len(history) >= keptAttempts {
		j.o.w.operated("job history truncated")
	}
	j.history[a.lock] = append(history, a)
	j.outcomes[a.Outcome]++
}

// unmarksByTime reports whether an unmark of another key deletes the mark of key.
func (j *jobObserver) unmarksByTime(u *replicated.Unmark, key string) bool {
	if j == nil || !j.runs[u.Key].matches(j.runs[key], u.ByTime) {
		return false
	}
	j.o.w.operated("mark deleted by time")
	return true
}
