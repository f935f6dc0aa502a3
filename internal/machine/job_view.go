package machine

import (
	"cmp"
	"slices"
	"strings"

	"github.com/coordd/coordd/internal/fair"
	"github.com/coordd/coordd/pkg/locks"
)

// JobState summarizes a job. If several states apply, the highest one is reported.
type JobState uint8

// Job states.
const (
	// JobUnknown means that the job has no record and is not running, or that jobs are not enabled.
	JobUnknown JobState = iota
	// JobOK means that the last attempt succeeded.
	JobOK
	// JobFailed means that the last attempt failed or was lost.
	JobFailed
	// JobRunning means that an attempt holds the lock.
	JobRunning
	// JobOverdue means that a scheduled run has not started in time.
	JobOverdue
)

// state returns the state of a job at a wall time. h.Latest must include the running attempt.
func (h *jobHeader) state(running bool, wall int64) JobState {
	switch {
	case h.Latest.Scheduled() && wall > h.Latest.OverdueAfter():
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

// jobState returns a job's header and state, without decoding its history.
func (s *state) jobState(lock string, wall int64) (jobHeader, JobState) {
	var r JobRecord
	if e, ok := s.jobs.records.Get(lock); ok {
		r.jobHeader = e.header()
	}
	h, running := s.runningAttempt(lock)
	if running {
		r.advance(h.Metadata[JobKeyMetadata], h.Metadata, wall)
	}
	return r.jobHeader, r.state(running, wall)
}

// JobsEnabled reports whether attempts are recorded.
func (v *View) JobsEnabled() bool { return v.s.jobs.enabled }

// JobRecord returns a job's stored record, which describes only attempts that have ended.
func (v *View) JobRecord(ns, name string) (JobRecord, bool) { return v.s.jobs.record(keyOf(ns, name)) }

// Job returns a job's record and its state at wall, in Unix nanoseconds. Latest, FirstKey, Cron and
// Zone include the running attempt, so a job that hangs in its first run also becomes overdue.
func (v *View) Job(ns, name string, wall int64) (JobRecord, JobState) {
	lock := keyOf(ns, name)
	r, _ := v.s.jobs.record(lock)
	h, running := v.s.runningAttempt(lock)
	if running {
		r.advance(h.Metadata[JobKeyMetadata], h.Metadata, wall)
	}
	return r, r.state(running, wall)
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

// JobCounts holds the statistics of all jobs that have a record or are running.
type JobCounts struct {
	ByState        [JobOverdue + 1]uint64 // ByState[JobUnknown] is 0
	Failing        uint64                 // jobs with consecutive failures, in any state
	Records, Bytes uint64
	Totals         JobTotals
	// Unhealthy lists failing or overdue jobs by namespace and name. Scheduled jobs come first, so
	// that many failed one-time jobs cannot displace them.
	Unhealthy []UnhealthyJob
}

// UnhealthyJob identifies a job that is overdue or has consecutive failures.
type UnhealthyJob struct {
	Namespace, Name string
	State           JobState
	Failures        uint64
	Scheduled       bool
}

func (a UnhealthyJob) compare(b UnhealthyJob) int {
	switch {
	case a.Scheduled == b.Scheduled:
		return cmp.Or(strings.Compare(a.Namespace, b.Namespace), strings.Compare(a.Name, b.Name))
	case a.Scheduled:
		return -1
	}
	return 1
}

// JobTotals returns the counters of attempts and dropped records.
func (v *View) JobTotals() JobTotals { return v.s.jobs.totals }

// JobCounts returns the statistics at wall, in Unix nanoseconds, and divides names unhealthy jobs
// among the namespaces. A namespace's first failing and first overdue job may exceed that number, up
// to NamesOverdraft times. JobCounts visits only running, failing and overdue jobs.
func (v *View) JobCounts(wall int64, names int) JobCounts {
	t := &v.s.jobs
	c := JobCounts{Records: uint64(t.records.Len()), Bytes: uint64(t.budget.total), Totals: t.totals}
	c.ByState[JobOK] = c.Records
	named := jobCandidates{limit: names, first: make(map[jobClass][]UnhealthyJob)}
	t.held.Scan(func(lock string, _ bool) bool {
		v.s.countJob(&c, lock, wall, &named)
		return true
	})
	t.budget.used.Scan(func(ns string, _ int) bool {
		t.idleUnhealthy(ns, wall, func(lock string) { v.s.countJob(&c, lock, wall, &named) })
		return true
	})
	c.Unhealthy = named.selected()
	return c
}

// UnhealthyJobs counts a namespace's jobs that have consecutive failures, that are overdue, and
// that meet either condition. Like JobCounts, UnhealthyJobs skips idle, healthy jobs at no cost.
func (v *View) UnhealthyJobs(ns string, wall int64) (failing, overdue, either uint32) {
	count := func(lock string) {
		h, state := v.s.jobState(lock, wall)
		if h.Failures > 0 {
			failing++
		}
		if state == JobOverdue {
			overdue++
		}
		if h.Failures > 0 || state == JobOverdue {
			either++
		}
	}
	v.s.jobs.held.Ascend(keyOf(ns, ""), func(lock string, _ bool) bool {
		if keyNamespace(lock) != ns {
			return false
		}
		count(lock)
		return true
	})
	v.s.jobs.idleUnhealthy(ns, wall, count)
	return failing, overdue, either
}

// idleUnhealthy calls f for a namespace's failing or overdue jobs that are not in t.held.
func (t *jobTable) idleUnhealthy(ns string, wall int64, f func(lock string)) {
	ascendJobEntries(t.alerts, ns, func(e jobEntry) bool {
		if e.rank >= wall {
			return false
		}
		if _, held := t.held.Get(e.lock); !held {
			f(e.lock)
		}
		return true
	})
}

// countJob counts a job in its actual state. Every record is initially counted as JobOK.
func (s *state) countJob(c *JobCounts, lock string, wall int64, named *jobCandidates) {
	h, state := s.jobState(lock, wall)
	if state == JobUnknown {
		return
	}
	if h.fence != 0 {
		c.ByState[JobOK]--
	}
	c.ByState[state]++
	if h.Failures > 0 {
		c.Failing++
	} else if state != JobOverdue {
		return
	}
	named.add(UnhealthyJob{
		Namespace: keyNamespace(lock),
		Name:      keyName(lock),
		State:     state,
		Failures:  h.Failures,
		Scheduled: h.Latest.Scheduled(),
	})
}

// NamesOverdraft is the factor by which a list of unhealthy objects may exceed its limit, so that
// every namespace keeps its alerts.
const NamesOverdraft = 20

// alerts returns one bit for each alert that the job raises.
func (a UnhealthyJob) alerts() (bits uint) {
	if a.Failures > 0 {
		bits |= 1
	}
	if a.State == JobOverdue {
		bits |= 2
	}
	return bits
}

type jobClass struct {
	namespace string
	alerts    uint
}

// jobCandidates collects the candidates for JobCounts.Unhealthy.
type jobCandidates struct {
	limit   int
	first   map[jobClass][]UnhealthyJob // sorted, and at most limit long
	classes []jobClass                  // the keys of first
}

func (n *jobCandidates) add(job UnhealthyJob) {
	class := jobClass{job.Namespace, job.alerts()}
	list := n.first[class]
	if at, _ := slices.BinarySearchFunc(list, job, UnhealthyJob.compare); at < n.limit {
		if list == nil {
			n.classes = append(n.classes, class)
		}
		n.first[class] = slices.Insert(list[:min(len(list), n.limit-1)], at, job)
	}
}

func (n *jobCandidates) selected() []UnhealthyJob {
	slices.SortFunc(n.classes, func(a, b jobClass) int { return strings.Compare(a.namespace, b.namespace) })
	var lists [][]UnhealthyJob
	for i, class := range n.classes {
		if i == 0 || class.namespace != n.classes[i-1].namespace {
			lists = append(lists, nil)
		}
		last := &lists[len(lists)-1]
		*last = append(*last, n.first[class]...)
		slices.SortFunc(*last, UnhealthyJob.compare)
	}
	jobs := fair.Select(lists, UnhealthyJob.alerts, n.limit, NamesOverdraft*n.limit)
	slices.SortFunc(jobs, UnhealthyJob.compare)
	return jobs
}
