package machine

import (
	"math"
	"slices"

	"github.com/tidwall/btree"
)

// jobTable holds the job records and their indexes. All tables use the key of the job's lock.
type jobTable struct {
	enabled bool
	totals  JobTotals
	records *btree.Map[string, encodedJob]
	// held has an entry for each live hold of a job, even before jobs are enabled. The value is true
	// if the grant was canceled.
	held *btree.Map[string, bool]

	// The following fields are derived from the records.
	budget    byteBudget
	alerts    *btree.BTreeG[jobEntry] // failing records, then scheduled records by OverdueAfter
	spans     *btree.BTreeG[jobEntry] // records with missed or failed runs, the most recent first
	evictable *btree.BTreeG[jobEntry] // unscheduled records in eviction order; nil in a view
}

// JobTotals holds counters since jobs were enabled. They are equal on all nodes at the same index.
type JobTotals struct {
	OK, Failed, Lost uint64 // attempts by outcome, including unrecorded attempts
	Evicted          uint64 // records deleted to make room for others
	Unrecorded       uint64 // attempts whose record did not fit
}

func (t *JobTotals) count(outcome JobOutcome) {
	switch outcome {
	case OutcomeOK:
		t.OK++
	case OutcomeFailed:
		t.Failed++
	case OutcomeLost:
		t.Lost++
	}
}

// jobEntry is a record's position in an index.
type jobEntry struct {
	rank int64
	lock string
}

// jobEntryOrder sorts by namespace, rank and name.
func jobEntryOrder(a, b jobEntry) bool {
	if a.rank == b.rank || keyNamespace(a.lock) != keyNamespace(b.lock) {
		return a.lock < b.lock
	}
	return a.rank < b.rank
}

// ascendJobEntries calls f for the entries of a namespace, until f returns false.
func ascendJobEntries(index *btree.BTreeG[jobEntry], ns string, f func(jobEntry) bool) {
	index.Ascend(jobEntry{math.MinInt64, keyOf(ns, "")}, func(e jobEntry) bool {
		return keyNamespace(e.lock) == ns && f(e)
	})
}

func newJobTable() jobTable {
	return jobTable{
		records:   btree.NewMap[string, encodedJob](0),
		held:      btree.NewMap[string, bool](0),
		budget:    newByteBudget(MaxJobBytesPerNamespace, MaxJobBytes),
		alerts:    btree.NewBTreeGOptions(jobEntryOrder, btree.Options{NoLocks: true}),
		spans:     btree.NewBTreeGOptions(jobEntryOrder, btree.Options{NoLocks: true}),
		evictable: btree.NewBTreeGOptions(jobEntryOrder, btree.Options{NoLocks: true}),
	}
}

func (t jobTable) copied() jobTable {
	t.records = t.records.Copy()
	t.held = t.held.Copy()
	t.budget = t.budget.copied()
	t.alerts = t.alerts.Copy()
	t.spans = t.spans.Copy()
	t.evictable = nil
	return t
}

// record returns a copy of a job's record.
func (t *jobTable) record(lock string) (JobRecord, bool) {
	if e, ok := t.records.Get(lock); ok {
		return e.decode(), true
	}
	return JobRecord{}, false
}

// alertEntry ranks a record by the wall time after which the job is failing or overdue. alertEntry
// reports false if there is no such time.
func (h *jobHeader) alertEntry(lock string) (jobEntry, bool) {
	if h.Failures > 0 {
		return jobEntry{math.MinInt64, lock}, true
	}
	return jobEntry{h.OverdueAfter(), lock}, h.Latest.Scheduled()
}

// spanEntry ranks a record by the last time at which the job left a run behind, if any.
func (h *jobHeader) spanEntry(lock string) (jobEntry, bool) {
	noticed := max(h.missedAt, h.failedAt)
	return jobEntry{-noticed, lock}, noticed != 0
}

// evictionEntry ranks successful records before failing ones, and then by age. evictionEntry
// reports false for a scheduled job, which is never evicted.
func (h *jobHeader) evictionEntry(lock string) (jobEntry, bool) {
	rank := h.updated
	if h.Failures == 0 {
		rank += math.MinInt64
	}
	return jobEntry{rank, lock}, !h.Latest.Scheduled()
}

func (h *jobHeader) due(lock string) due {
	return due{at: h.Until, kind: dueJob, a: h.fence, key: lock}
}

// jobIndexBytes covers a record's entries in all trees, whose nodes may be less than half full.
const jobIndexBytes = 512

// size returns the bytes that a record is charged.
func (e encodedJob) size(lock string) int {
	return jobIndexBytes + allocatedBytes(len(lock)) + allocatedBytes(len(e))
}

// storeJob stores a record within the byte budget. If eviction does not free enough space, an
// existing record is shortened and a new one is dropped.
func (m *Machine) storeJob(lock string, r *JobRecord) {
	ns := keyNamespace(lock)
	allowed := m.jobAllowance(ns)
	existed := m.removeJob(lock)
	m.jobBuf = r.encode(m.jobBuf)
	for !m.jobFits(ns, m.jobBuf.size(lock), allowed) {
		if m.evictJob(ns) {
			continue
		}
		if !existed || !r.shorten() {
			m.jobs.totals.Unrecorded++
			return
		}
		m.jobBuf = r.encode(m.jobBuf)
	}
	m.insertJob(lock, slices.Clone(m.jobBuf))
}

// evictJob evicts one record of a namespace, and reports false if none is evictable.
func (m *Machine) evictJob(ns string) bool {
	var first jobEntry
	ascendJobEntries(m.jobs.evictable, ns, func(e jobEntry) bool {
		first = e
		return false
	})
	if first.lock == "" {
		return false
	}
	m.removeJob(first.lock)
	m.jobs.totals.Evicted++
	return true
}

// expireJob deletes the record that is due, unless an attempt that ended in the same entry has
// renewed or evicted that record.
func (m *Machine) expireJob(d *due) {
	if e, ok := m.jobs.records.Get(d.key); ok && e.header().fence == d.a {
		m.removeJob(d.key)
	}
}

// insertJob adds a record to all tables. The lock must have no record.
func (m *Machine) insertJob(lock string, e encodedJob) {
	h := e.header()
	m.jobs.records.Set(lock, e)
	m.jobs.budget.add(keyNamespace(lock), e.size(lock))
	m.space(keyNamespace(lock)).jobs++
	m.chargeRecord(keyNamespace(lock), int64(e.size(lock)))
	m.due.Set(h.due(lock))
	if entry, ok := h.alertEntry(lock); ok {
		m.jobs.alerts.Set(entry)
	}
	if entry, ok := h.spanEntry(lock); ok {
		m.jobs.spans.Set(entry)
	}
	if entry, ok := h.evictionEntry(lock); ok {
		m.jobs.evictable.Set(entry)
	}
}

// removeJob reverses insertJob, and reports whether the record existed.
func (m *Machine) removeJob(lock string) bool {
	e, existed := m.jobs.records.Delete(lock)
	if !existed {
		return false
	}
	h := e.header()
	m.jobs.budget.add(keyNamespace(lock), -e.size(lock))
	m.space(keyNamespace(lock)).jobs--
	m.chargeRecord(keyNamespace(lock), -int64(e.size(lock)))
	m.due.Delete(h.due(lock))
	if entry, ok := h.alertEntry(lock); ok {
		m.jobs.alerts.Delete(entry)
	}
	if entry, ok := h.spanEntry(lock); ok {
		m.jobs.spans.Delete(entry)
	}
	if entry, ok := h.evictionEntry(lock); ok {
		m.jobs.evictable.Delete(entry)
	}
	return true
}
