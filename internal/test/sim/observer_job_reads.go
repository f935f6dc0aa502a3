package sim

import (
	"bytes"
	"slices"

	replicated "github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/service/policy"
)

// keptAttempts is the documented length of a job's history.
const keptAttempts = 10

// latestRun returns the run with the latest time. Among several, the one that is due first wins.
func latestRun(attempts []*seenAttempt) (latest jobRun) {
	for _, a := range attempts {
		if a.run.time > latest.time || a.run.time == latest.time && a.run.overdue < latest.overdue {
			latest = a.run
		}
	}
	return latest
}

// jobSummary is the part of a record that outlasts the last ten attempts.
type jobSummary struct {
	Failures    uint64
	LastSuccess replicated.JobAttempt
	Time        int64
	FirstKey    string
	Cron, Zone  string
}

func summarize(history []*seenAttempt) jobSummary {
	s := jobSummary{Time: latestRun(history).time}
	for _, a := range history {
		s.Failures++
		if a.Outcome == replicated.OutcomeOK {
			s.Failures = 0
			s.LastSuccess = a.JobAttempt
		}
		if s.FirstKey == "" && s.Time != 0 && a.run.time == s.Time {
			s.FirstKey = a.Key
		}
	}
	for i, a := range slices.Backward(history) {
		if a.metadata[replicated.JobCronMetadata] != "" && a.run == latestRun(history[:i+1]) {
			s.Cron = a.metadata[replicated.JobCronMetadata]
			s.Zone = a.metadata[replicated.JobZoneMetadata]
			break
		}
	}
	return s
}

// verify compares the records, states and counters after an entry with the observed attempts.
func (j *jobObserver) verify(v replicated.Reader) {
	for _, lock := range scheduledLocks {
		j.checkRecord(v, lock)
		// The state is a function of the reader's clock, so both sides of the deadline can be read now.
		deadline := j.deadline(lock)
		if deadline == 0 {
			deadline = wallBegin
		}
		j.checkStates(v, deadline)
		j.checkStates(v, deadline+1)
	}
	want := replicated.JobTotals{
		OK:     j.outcomes[replicated.OutcomeOK],
		Failed: j.outcomes[replicated.OutcomeFailed],
		Lost:   j.outcomes[replicated.OutcomeLost],
	}
	if got := v.JobTotals(); got != want {
		j.o.w.fail("entry %d: JobTotals returned %+v, want %+v", j.o.applied, got, want)
	}
}

func (j *jobObserver) checkRecord(v replicated.Reader, lock string) {
	history := j.history[lock]
	var attempts []replicated.JobAttempt
	for _, a := range slices.Backward(history[max(0, len(history)-keptAttempts):]) {
		attempts = append(attempts, a.JobAttempt)
	}
	r, _ := v.JobRecord(namespace, lock)
	if !slices.Equal(r.Attempts, attempts) {
		j.o.w.fail("entry %d: JobRecord(%s) returned the attempts %+v, want %+v", j.o.applied, lock, r.Attempts, attempts)
	}
	got := jobSummary{Failures: r.Failures, Time: r.Latest.Time, FirstKey: r.FirstKey, Cron: r.Cron, Zone: r.Zone}
	if r.LastSuccess != nil {
		got.LastSuccess = *r.LastSuccess
	}
	if want := summarize(history); got != want {
		j.o.w.fail("entry %d: JobRecord(%s) returned %+v, want %+v", j.o.applied, lock, got, want)
	}
}

// running returns the attempt that is executing a job, or nil.
func (j *jobObserver) running(lock string) *seenAttempt {
	a := j.byLock(lock)
	if a == nil || j.enabledAt == 0 || a.canceled || j.skips(a) {
		return nil
	}
	return a
}

// deadline returns the wall time after which a job is overdue, or 0 if the job has no schedule.
func (j *jobObserver) deadline(lock string) int64 {
	started := j.history[lock]
	if a := j.running(lock); a != nil {
		started = append(slices.Clip(started), a)
	}
	latest := latestRun(started)
	return latest.time + int64(latest.overdue)
}

func (j *jobObserver) failing(lock string) bool {
	history := j.history[lock]
	return len(history) > 0 && history[len(history)-1].Outcome != replicated.OutcomeOK
}

func (j *jobObserver) state(lock string, wall int64) replicated.JobState {
	switch deadline := j.deadline(lock); {
	case deadline != 0 && wall > deadline:
		return replicated.JobOverdue
	case j.running(lock) != nil:
		return replicated.JobRunning
	case j.failing(lock):
		return replicated.JobFailed
	case len(j.history[lock]) > 0:
		return replicated.JobOK
	}
	return replicated.JobUnknown
}

// checkStates checks each job's state and the gauges at a wall time.
func (j *jobObserver) checkStates(v replicated.Reader, wall int64) {
	var want replicated.JobCounts
	complete := true
	for _, lock := range scheduledLocks {
		if latestRun(j.history[lock]).time > wall {
			complete = false // at this time, the job's latest key would count as mistyped
			continue
		}
		state := j.state(lock, wall)
		if got := v.JobState(namespace, lock, wall); got != state {
			j.o.w.fail("entry %d: JobState(%s, %d) returned %d, want %d", j.o.applied, lock, wall, got, state)
		}
		if state != replicated.JobUnknown {
			want.ByState[state]++
		}
		if j.failing(lock) {
			want.Failing++
		}
	}
	got := v.JobCounts(wall, 0)
	if complete && (got.ByState != want.ByState || got.Failing != want.Failing) {
		j.o.w.fail("entry %d: JobCounts(%d) returned the states %v and %d failing jobs, want %v and %d",
			j.o.applied, wall, got.ByState, got.Failing, want.ByState, want.Failing)
	}
}

// checkLookup checks the response to a lock.once that was served at an index.
func (j *jobObserver) checkLookup(index uint64, q policy.RunQuery, r *runResult) {
	w := j.o.w
	run := j.runs[q.Key]
	expect := func(field string, got, want any) {
		if got != want {
			w.fail("LookUpRun(%s, %s) at %d returned %s %v, want %v", q.Name, q.Key, index, field, got, want)
		}
	}
	marked := j.markedKeys(q.Name, run, r.byTime, index)
	expect("Done", r.Done, len(marked) > 0)
	if r.Done {
		expect("Mark.Key", r.Mark.Key, r.Key)
	}

	var other string
	if keys := j.markedKeys(q.Name, run, true, index); len(keys) > 0 && !r.Done && q.ByTime == nil {
		other = keys[0]
		w.operated("repeated time reported")
	}
	expect("OtherKey", r.OtherKey, other)

	if r.byTime && q.FromSchedule {
		expect("Key", r.Key, r.FirstKey)
	} else {
		expect("Key", r.Key, q.Key)
	}

	switch {
	case !r.byTime || run.cron == "":
		expect("FirstKey", r.FirstKey, "")
	case slices.Contains(marked, q.Key):
		expect("FirstKey", r.FirstKey, q.Key)
	case r.Done:
		expect("FirstKey", r.FirstKey, marked[0])
		w.operated("run found done under another key")
	default:
		expect("a FirstKey with the time", j.runs[r.FirstKey].time, run.time)
		first, promised := j.firstKey(q.Name, run)
		if !promised || index != j.o.applied { // the observer knows only the current attempts
			return
		}
		expect("FirstKey", r.FirstKey, first)
		if first != q.Key {
			w.operated("run kept its first key")
		}
	}
}

// firstKey returns the key of an unfinished run's first attempt. That key is promised for the latest
// run, and for an earlier run while its first attempt is among the last ten.
func (j *jobObserver) firstKey(lock string, run jobRun) (key string, promised bool) {
	history := j.history[lock]
	for i, a := range history {
		if a.run.matches(run, true) {
			return a.Key, run.time == latestRun(history).time || len(history)-i <= keptAttempts
		}
	}
	if a := j.byLock(lock); a != nil && a.run.matches(run, true) {
		return a.Key, true
	}
	return run.key, true
}

// checkSnapshot checks that old nodes can read exactly the snapshots from before EnableJobs.
func (j *jobObserver) checkSnapshot(file []byte, index uint64) {
	if j == nil {
		return
	}
	needs, err := replicated.SnapshotNeeds(bytes.NewReader(file))
	enabled := j.enabledAt != 0 && j.enabledAt <= index
	if err != nil || enabled != (needs >= jobsVersion) {
		j.o.w.fail("SnapshotNeeds at %d returned %d, %v; want version %d only from EnableJobs at %d on",
			index, needs, err, jobsVersion, j.enabledAt)
	}
}
