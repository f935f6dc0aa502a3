package machine

import (
	"slices"

	"github.com/coordd/coordd/internal/protocol/version"
)

func (t *JobTotals) fields(f *fields) {
	f.uint(&t.OK)
	f.uint(&t.Failed)
	f.uint(&t.Lost)
	f.uint(&t.Evicted)
	f.uint(&t.Unrecorded)
}

func (s *state) jobRecords(r *recorder) {
	if !s.jobs.enabled {
		return
	}
	totals := r.begin(recJobTotals)
	s.jobs.totals.fields(&totals)
	r.end(totals)
	s.jobs.records.Scan(func(lock string, e encodedJob) bool {
		rec := r.begin(recJob)
		rec.string(&lock)
		rec.b = append(rec.b, e...)
		return r.end(rec)
	})
	s.jobs.held.Scan(func(lock string, canceled bool) bool {
		if !canceled {
			return true
		}
		rec := r.begin(recCanceledJob)
		rec.string(&lock)
		return r.end(rec)
	})
}

func (l *loader) putJobTotals(f *fields) {
	if l.m.jobs.enabled {
		f.r.fail("duplicate job totals")
	}
	l.m.jobs.enabled = true
	l.m.jobs.totals.fields(f)
}

func (l *loader) putJob(f *fields) {
	r := &f.r
	lock := r.string()
	r.key(lock)
	if last, _, ok := l.m.jobs.records.Max(); ok && last >= lock {
		r.fail("job records are out of order")
	}
	before := r.data
	new(JobRecord).fields(f)
	if r.err == nil {
		l.m.insertJob(lock, slices.Clone(before[:len(before)-len(r.data)]))
	}
}

// downgradeJob removes what a release does not store. In 0.4.0, the last attempt determines the state.
func downgradeJob(from *fields, target uint32) []byte {
	var lock string
	var r JobRecord
	from.string(&lock)
	r.fields(from)
	if target < version.V060 {
		r.eachAttempt(func(a *JobAttempt) { a.Unmarked = false })
	}
	if target < version.V050 {
		r.followsRuns = false
		if success := slices.IndexFunc(r.Attempts, func(a JobAttempt) bool { return a.Outcome == OutcomeOK }); success >= 0 {
			r.Failures = uint64(success)
		} else {
			r.Failures = max(r.Failures, uint64(len(r.Attempts)))
		}
	}
	to := fields{b: []byte{recJob}}
	to.string(&lock)
	r.fields(&to)
	return to.b
}

func (l *loader) putCanceledJob(r *reader) {
	lock := r.string()
	if _, held := l.m.jobs.held.Get(lock); !held || lock <= l.canceledJob {
		r.fail("canceled grant is out of order or is not the hold of a job")
		return
	}
	l.canceledJob = lock
	l.m.jobs.held.Set(lock, true)
}
