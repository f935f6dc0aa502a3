package policy

import (
	"slices"

	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/verb"
)

// LateStart describes the start of a run that has no mark. The mark may have expired while the
// start waited. All times are nanoseconds, on the wall clock.
type LateStart struct {
	Key    string
	ByTime bool
	Now    int64
	Keep   int64 // retention of the job's marks
	// Waited is how long ago the start began. It is valid if HasWaited is set; clients up to 0.4.0
	// do not report it.
	Waited    int64
	HasWaited bool
	// Earliest is the earliest time at which a schedule or period selects Key, or 0 for other keys.
	Earliest int64
}

// Recall uses a job's record, which outlasts its marks, to decide whether the start would repeat a
// run. The result is the attempt that completed the run, or nil. known is false if the run may have
// been completed although the result is nil.
//
// A mark that expired before a reported wait began does not count, because its key may run again.
func (s LateStart) Recall(record *machine.JobRecord) (completion *machine.JobAttempt, known bool) {
	if !s.HasWaited {
		return s.recallWithoutWait(record)
	}
	began := s.Now - s.Waited
	from := began - s.Keep // earlier completions do not count
	waitedTooLong := s.Waited >= s.Keep
	late := waitedTooLong
	witnessBy := began + s.Keep/2 // callers of one run start at slightly different times
	if s.isDue() && from <= s.Earliest {
		from = s.Earliest
		witnessBy = from + s.Keep
		late = s.Now >= witnessBy
	}
	run := machine.ParseRun(s.Key)
	// Another caller may have stored its mark with the shortest retention.
	shortestKeep := max(run.Length, machine.MinKeep)
	for _, a := range successes(record) {
		age := s.Now - a.Wall
		// A mark that cannot have expired was deleted, so that the run is repeated.
		expired := late || age >= s.Keep || a.Wall >= began && age >= shortestKeep
		if expired && a.Wall >= from && machine.SameRun(s.Key, a.Key, s.ByTime) {
			return &a, true
		}
	}
	if !late || s.hasAllSuccesses(record, from, witnessBy) {
		return nil, true
	}
	displaced := len(record.Attempts) == machine.MaxJobAttempts && record.Latest.Time > run.Time
	return nil, !waitedTooLong && !displaced
}

// isDue reports whether a schedule or period can have selected the key by now.
func (s LateStart) isDue() bool { return s.Earliest != 0 && s.Earliest <= s.Now }

// recallWithoutWait is Recall for a start that may be a deliberate backfill or rerun. The age of its
// key does not show that a mark has expired; only the age of the run's latest completion does.
func (s LateStart) recallWithoutWait(record *machine.JobRecord) (completion *machine.JobAttempt, known bool) {
	if !s.isDue() {
		return nil, true
	}
	for _, a := range successes(record) {
		if a.Wall < s.Earliest || !machine.SameRun(s.Key, a.Key, s.ByTime) {
			continue
		}
		if a.Unmarked || s.wasUnmarked(record, &a) {
			return nil, false
		}
		return &a, true
	}
	firstExpiry := s.Earliest + s.Keep
	return nil, s.Now < firstExpiry || s.hasAllSuccesses(record, s.Earliest, firstExpiry)
}

// wasUnmarked reports whether this start or an earlier attempt found the mark of a completion missing
// before its expiry. Until the upgrade to 0.6.0 is finished, the record does not show an unmark.
func (s LateStart) wasUnmarked(record *machine.JobRecord, completion *machine.JobAttempt) bool {
	expiry := completion.Wall + s.Keep
	return s.Now < expiry || slices.ContainsFunc(record.Attempts, func(a machine.JobAttempt) bool {
		isRerun := a.Key == completion.Key && a.Fence > completion.Fence && a.Reason != verb.JobAlreadyCompleted
		return isRerun && a.Wall < expiry
	})
}

// successes returns the record's completions, newest first.
func successes(record *machine.JobRecord) (all []machine.JobAttempt) {
	if record.LastSuccess != nil {
		all = append(all, *record.LastSuccess)
	}
	for _, a := range record.Attempts {
		if a.Outcome == machine.OutcomeOK {
			all = append(all, a)
		}
	}
	return all
}

// hasAllSuccesses reports whether the record lacks no completion of the run since from. An attempt of
// the run that started before witnessBy has found no mark of such a completion.
func (s LateStart) hasAllSuccesses(record *machine.JobRecord, from, witnessBy int64) bool {
	if record.LastSuccess != nil && record.LastSuccess.Wall < from {
		return true
	}
	// Attempts do not overlap, and the record has all attempts after its oldest one.
	return slices.ContainsFunc(record.Attempts, func(a machine.JobAttempt) bool {
		started := a.Wall - a.Duration
		return started <= from || started < witnessBy && machine.SameRun(s.Key, a.Key, s.ByTime)
	})
}
