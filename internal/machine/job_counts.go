package machine

import (
	"cmp"
	"slices"
	"strings"

	"github.com/coordd/coordd/internal/base/fair"
)

// JobCounts holds the statistics of all jobs that have a record or are running.
type JobCounts struct {
	ByState                [JobOverdue + 1]uint64 // ByState[JobUnknown] is 0
	Failing                uint64                 // jobs with consecutive failures, in any state
	MissedRuns, FailedRuns uint64                 // jobs that have recently left such a run behind
	Records, Bytes         uint64
	Totals                 JobTotals
	// Unhealthy lists the jobs that raise an alert, by namespace and name. Scheduled jobs come first, so
	// that many failed one-time jobs cannot displace them.
	Unhealthy []UnhealthyJob
}

// UnhealthyJob identifies a job that raises an alert.
type UnhealthyJob struct {
	Namespace, Name      string
	State                JobState
	Failures             uint64
	Scheduled            bool
	MissedRun, FailedRun bool // as in JobCounts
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
// among the namespaces. A namespace's first job for each alert may exceed that number, up to
// NamesOverdraft times. JobCounts visits only running and unhealthy jobs.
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

// JobProblems counts the jobs of a namespace by their problems.
type JobProblems struct {
	Failing, Overdue, MissedRuns uint32
	Any                          uint32
}

// UnhealthyJobs counts a namespace's jobs that need attention. Like JobCounts, UnhealthyJobs skips
// idle, healthy jobs at no cost.
func (v *View) UnhealthyJobs(ns string, wall int64) (p JobProblems) {
	count := func(lock string) {
		h, state := v.s.jobState(lock, wall)
		if h.Failures > 0 {
			p.Failing++
		}
		if state == JobOverdue {
			p.Overdue++
		}
		if h.MissedRecently(wall) {
			p.MissedRuns++
		}
		if h.needsAttention(state, wall) {
			p.Any++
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
	return p
}

// idleUnhealthy calls f for a namespace's unhealthy jobs that are not in t.held.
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
	ascendJobEntries(t.spans, ns, func(e jobEntry) bool {
		if !isRecent(-e.rank, wall) {
			return false
		}
		record, _ := t.records.Get(e.lock)
		h := record.header()
		alert, _ := h.alertEntry(e.lock)
		if _, held := t.held.Get(e.lock); !held && alert.rank >= wall {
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
	job := UnhealthyJob{
		Namespace: keyNamespace(lock),
		Name:      keyName(lock),
		State:     state,
		Failures:  h.Failures,
		Scheduled: h.Latest.Scheduled(),
		MissedRun: h.MissedRecently(wall),
		FailedRun: h.FailedRecently(wall),
	}
	if job.Failures > 0 {
		c.Failing++
	}
	if job.MissedRun {
		c.MissedRuns++
	}
	if job.FailedRun {
		c.FailedRuns++
	}
	if job.alerts() != 0 {
		named.add(job)
	}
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
	if a.MissedRun {
		bits |= 4
	}
	if a.FailedRun {
		bits |= 8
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
