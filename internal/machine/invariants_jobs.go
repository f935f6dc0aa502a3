package machine

import (
	"cmp"
	"slices"
	"time"

	"github.com/tidwall/btree"

	"github.com/coordd/coordd/pkg/locks"
)

// jobs checks that the job records are valid, indexed and within their budget.
func (c *checker) jobs() {
	t := &c.m.jobs
	if !t.enabled && (t.records.Len() > 0 || t.totals != JobTotals{}) {
		c.fail("jobs are not enabled, but there are %d records and the totals %+v", t.records.Len(), t.totals)
	}
	sizes := map[string]int{}
	t.records.Scan(func(lock string, e encodedJob) bool {
		r := e.decode()
		c.jobRecord(lock, &r)
		c.indexed(r.due(lock))
		sizes[keyNamespace(lock)] += e.size(lock)
		c.space(keyNamespace(lock)).jobs++
		return c.err == nil
	})
	c.budget("job records", &t.budget, sizes)
	c.jobIndex("alert", t.alerts, (*jobHeader).alertEntry)
	c.jobIndex("span", t.spans, (*jobHeader).spanEntry)
	c.jobIndex("eviction", t.evictable, (*jobHeader).evictionEntry)
	c.jobHolds()
}

func (c *checker) jobRecord(lock string, r *JobRecord) {
	first := ParseRun(r.FirstKey)
	validRun := r.Latest == ScheduledRun{} && r.FirstKey == ""
	if first.Scheduled() {
		validRun = r.Latest.Time == first.Time && r.Latest.Length > 0 && r.Latest.Length <= MaxKeep
	}
	issued := r.fence != 0 && r.fence <= c.m.locks.Fence()
	inPast := r.updated >= 0 && r.updated <= c.m.now
	badText := cmp.Or(CheckText("cron", r.Cron, MaxMetadataBytes), CheckText("zone", r.Zone, MaxMetadataBytes))
	if !validRun || !issued || !inPast || badText != "" {
		c.fail("invalid record of job %q: %+v", lock, r)
	}
	if h, held := c.m.locks.Hold(lock, r.fence); held && h.Live() {
		c.fail("job %q has an attempt for the live hold with fence %d", lock, r.fence)
	}
	newer := r.fence + 1
	for i, a := range r.Attempts {
		if !a.valid() || a.Fence >= newer {
			c.fail("attempt %d of job %q is invalid or out of order: %+v", i, lock, a)
		}
		newer = a.Fence
		if n := uint64(i); !r.followsRuns && n <= r.Failures && (a.Outcome == OutcomeOK) != (n == r.Failures) {
			c.fail("job %q has %d consecutive failures, but attempt %d has outcome %d", lock, r.Failures, i, a.Outcome)
		}
	}
	for _, a := range []*JobAttempt{r.LastSuccess, r.currentSuccess} {
		if a != nil && (!a.valid() || a.Outcome != OutcomeOK || a.Fence > r.fence) {
			c.fail("invalid last success of job %q: %+v", lock, a)
		}
	}
	if r.followsRuns {
		c.jobRuns(lock, r)
	}
}

// jobRuns checks the current run and the spans, whose lengths the readers divide by.
func (c *checker) jobRuns(lock string, r *JobRecord) {
	isValid := func(run ScheduledRun) bool { return run.Length >= int64(time.Second) && run.Length <= MaxKeep }
	if !c.m.finished050() || r.current.Scheduled() != r.Latest.Scheduled() || r.current.Scheduled() && !isValid(r.current) {
		c.fail("job %q has an invalid current run, or has one before the upgrade is finished: %+v", lock, r)
	}
	for _, s := range slices.Concat(r.missed, r.failed) {
		if s.IsEmpty() || !isValid(s.First) {
			c.fail("job %q has the invalid span %+v", lock, s)
		}
	}
}

func (a *JobAttempt) valid() bool {
	badText := cmp.Or(CheckKey(a.Key), CheckText("owner", a.Owner, MaxOwnerBytes),
		CheckText("reason", a.Reason, MaxJobReasonBytes))
	knownOutcome := a.Outcome >= OutcomeOK && a.Outcome <= OutcomeLost
	return badText == "" && knownOutcome && a.Fence != 0
}

// jobIndex checks that an index has exactly the entries that entryOf returns for the records.
func (c *checker) jobIndex(
	name string, index *btree.BTreeG[jobEntry], entryOf func(*jobHeader, string) (jobEntry, bool),
) {
	entries := 0
	c.m.jobs.records.Scan(func(lock string, e encodedJob) bool {
		h := e.header()
		entry, want := entryOf(&h, lock)
		if !want {
			return true
		}
		entries++
		if _, ok := index.Get(entry); !ok {
			c.fail("job %q is not in the %s index", lock, name)
		}
		return c.err == nil
	})
	if index.Len() != entries {
		c.fail("%s index has %d jobs, want %d", name, index.Len(), entries)
	}
}

// jobHolds checks that exactly the live holds of jobs are indexed. The check fails if any path
// starts or ends a hold without startAttempt or endAttempt.
func (c *checker) jobHolds() {
	t := &c.m.jobs
	holds := 0
	c.m.locks.Scan("", func(l *locks.Lock) bool {
		if len(l.Holds) == 0 || !l.Holds[0].Live() || !isJob(l.Holds[0]) {
			return true
		}
		holds++
		if canceled, ok := t.held.Get(l.Key); !ok || canceled && !t.enabled {
			c.fail("hold of job %q is not indexed, or was canceled before jobs were enabled", l.Key)
		}
		return c.err == nil
	})
	if t.held.Len() != holds {
		c.fail("%d holds of jobs are indexed, want %d", t.held.Len(), holds)
	}
}
