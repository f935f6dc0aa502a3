package machine

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestJobRecordExpires(t *testing.T) {
	t.Parallel()
	r, p := newJobRig(t)
	p.failJob("plain", "k")
	p.failJob("daily", dailyKey)
	p.failJob("daily", "manual")
	for _, step := range []struct {
		pass time.Duration
		want []string
	}{
		{35*24*time.Hour - 1, []string{"daily", "plain"}},
		{1, []string{"daily"}},
		{48*time.Hour - 1, []string{"daily"}},
		{1, nil},
	} {
		r.reload(t)
		r.pass(step.pass).tick()
		wantEqual(t, fmt.Sprint("records at ", r.now), jobNames(r.m.Live(), "ns", "", ""), step.want)
	}
	wantEqual(t, "Namespaces", r.m.Live().Namespaces("", 10), nil)
}

func TestJobRecordRenewedInTheEntryOfItsExpiry(t *testing.T) {
	t.Parallel()
	r, p := newJobRig(t)
	p.failJob("x", "k")
	p.mustDo(jobCommand("x", "k"))
	r.pass(40 * 24 * time.Hour).tick()
	wantEqual(t, "failures", r.jobRecord("x").Failures, 2)
}

func TestJobEvictionOrder(t *testing.T) {
	t.Parallel()
	r, p := newJobRig(t)
	r.openIn("other", "b").completeJob("x", "k")
	p.completeJob("scheduled", hourlyKey)
	for _, name := range []string{"old/d", "old/c"} {
		r.pass(time.Second)
		p.failJob(name, "k")
	}
	for _, name := range []string{"old/b", "old/a"} {
		r.pass(time.Second)
		p.completeJob(name, "k")
	}
	r.reload(t)
	r.m.jobs.budget.clusterLimit = r.m.jobs.budget.total + jobIndexBytes
	for i, want := range []string{"old/a old/c old/d", "old/c old/d", "old/c", "", ""} {
		p.failJob(fmt.Sprint("new/", i), hourlyKey)
		wantEqual(t, "unscheduled records", strings.Join(jobNames(r.m.Live(), "ns", "old/", ""), " "), want)
	}
	wantEqual(t, "records", jobNames(r.m.Live(), "ns", "", ""), []string{"new/0", "new/1", "new/2", "new/3", "scheduled"})
	wantEqual(t, "records of another namespace", jobNames(r.m.Live(), "other", "", ""), []string{"x"})
	wantEqual(t, "JobTotals", r.m.Live().JobTotals(), JobTotals{OK: 4, Failed: 7, Evicted: 4, Unrecorded: 1})
}

func TestJobStateStaysCorrectInFullNamespace(t *testing.T) {
	t.Parallel()
	r, p := newJobRig(t)
	for range 3 {
		p.failJob("x", hourlyKey)
	}
	r.m.jobs.budget.namespaceLimit = r.m.jobs.budget.total
	p.failJob("x", hourlyKey)
	wantEqual(t, "number of attempts", len(r.jobRecord("x").Attempts), 3)

	r.open(strings.Repeat("o", MaxOwnerBytes), time.Hour).failJob("x", secondKey)
	wantEqual(t, "failures after an attempt that does not fit", r.jobRecord("x").Failures, 5)
	wantEqual(t, "JobState", r.m.Live().JobState("ns", "x", jobWall(2*time.Hour)), JobFailed)

	p.completeJob("new", "k")
	r.wantMarks("new:k")
	wantEqual(t, "records", jobNames(r.m.Live(), "ns", "", ""), []string{"x"})
}

// Members that charge different sizes would evict different records.
func TestJobRecordSizeIsFrozen(t *testing.T) {
	t.Parallel()
	wantEqual(t, "size of a 100-byte record", make(encodedJob, 100).size(keyOf("ns", "daily")), 679)
}

// jobLoad describes jobs with distinct names whose attempts all fail, which fills every index.
type jobLoad struct {
	names, namespaces, attempts int
	key                         string
	padding                     int // bytes added to each name, owner and reason
}

// apply returns a machine that has run the load.
func (l jobLoad) apply(t tb) *Machine {
	r, _ := newJobRig(t)
	padding := strings.Repeat("x", l.padding)
	for i := range l.names {
		r.pass(time.Millisecond)
		p := &peer{r: r, ns: fmt.Sprintf("tenant-%07d", i%l.namespaces), owner: "worker[4711]@host-1" + padding}
		open := openCommand(p.owner, time.Hour, "")
		open.Namespace = p.ns
		p.id = p.each(open)[0].Session.ID
		name := fmt.Sprintf("invoices/%07d%s", i, padding)
		for range l.attempts {
			fence := p.each(p.fill(jobCommand(name, l.key)))[0].Lock.Fence
			p.each(p.fill(failCommand(name, fence, padding)))
		}
		p.each(p.fill(Command{Kind: KindSessionClose}))
	}
	r.verify()
	if got, want := r.m.jobs.totals.Failed, uint64(l.names*l.attempts); got != want {
		t.Fatalf("%+v: JobTotals counts %d failed attempts, want %d", l, got, want)
	}
	return r.m
}

// measure runs the load, and checks the heap that the job records and their indexes retain.
func (l jobLoad) measure(t tb) (m *Machine, heap int) {
	m, heap = heapOf(func() *Machine {
		m := l.apply(t)
		// Every lock has a timeline, with or without a job. MaxFreeTimelines bounds those.
		m.timelines = newTimelines()
		m.freeTimelines = freeList{}
		m.lastTimeline = nil
		m.spaces = nil // one set of counters serves all objects of a namespace
		return m
	})
	limit := min(l.namespaces*MaxJobBytesPerNamespace, MaxJobBytes)
	if charged := m.jobs.budget.total; heap > charged || charged > limit {
		t.Fatalf("%+v: records retain %d bytes and are charged %d, want retained ≤ charged ≤ %d", l, heap, charged, limit)
	}
	return m, heap
}

// The test is not parallel, because it measures the heap of the process.
func TestJobMemoryIsWithinItsBudget(t *testing.T) {
	for _, l := range []jobLoad{
		{names: 20_000, namespaces: 1, attempts: 1, key: "k"},
		{names: 5_000, namespaces: 5_000, attempts: 1, key: "k"},
		{names: 2_000, namespaces: 1, attempts: MaxJobAttempts, key: dailyKey},
		{names: 1_000, namespaces: 1, attempts: MaxJobAttempts, key: strings.Repeat("k", 512), padding: 128},
	} {
		m, heap := l.measure(t)
		t.Logf("%d records retain %d bytes and are charged %d", m.jobs.records.Len(), heap, m.jobs.budget.total)
	}
}

func BenchmarkJobMillionNames(b *testing.B) {
	for _, namespaces := range []int{1, 16, 1_000_000} {
		b.Run(fmt.Sprint("namespaces=", namespaces), func(b *testing.B) {
			m, heap := jobLoad{names: 1_000_000, namespaces: namespaces, attempts: 1, key: "k"}.measure(b)
			// Every job is failing, which is the worst case for JobCounts.
			for b.Loop() {
				m.Live().JobCounts(0, 100)
			}
			b.ReportMetric(float64(heap)/(1<<20), "heap-MiB")
			b.ReportMetric(float64(m.jobs.records.Len()), "records")
		})
	}
}
