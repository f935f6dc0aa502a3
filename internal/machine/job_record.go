package machine

import (
	"slices"

	"github.com/coordd/coordd/internal/protocol/version"
)

// JobOutcome is the result of an attempt. Values are stored in snapshots.
type JobOutcome uint8

// Outcomes of an attempt.
const (
	// OutcomeOK means that the holder completed the job.
	OutcomeOK JobOutcome = 1
	// OutcomeFailed means that the holder released the lock without completing the job.
	OutcomeFailed JobOutcome = 2
	// OutcomeLost means that the hold expired or was force-released.
	OutcomeLost JobOutcome = 3
)

// JobAttempt describes a job's hold that has ended.
type JobAttempt struct {
	Key, Owner  string
	Fence       uint64
	Wall        int64 // end time, in Unix nanoseconds
	Duration    int64 // nanoseconds of cluster time
	Outcome     JobOutcome
	Unmarked    bool // lock.unmark has named this completion since the upgrade to 0.6.0 was finished
	HasExitCode bool
	ExitCode    int64
	Reason      string
}

// jobHeader holds the fields of a record that determine its state and its index entries. They are
// encoded first, and can be decoded without an allocation.
type jobHeader struct {
	Latest   ScheduledRun // the latest scheduled run that was attempted
	Failures uint64       // attempts since a current run last succeeded
	Until    int64        // expiry, in cluster time
	updated  int64        // cluster time of the last attempt
	fence    uint64       // of the last attempt; unique among the records

	// followsRuns is set by the first change after the upgrade is finished. Until then, every attempt
	// counts as one of the current run, and the following fields are zero.
	followsRuns        bool
	current            ScheduledRun
	resumes            int64 // after a restore, the time of the first run whose result can be known
	missedAt, failedAt int64 // the latest wall time in each list of spans
}

// JobRecord is the history of the job under one lock name. A record never decides whether a run is
// done; only marks do. If the byte budget is exhausted, the schedule and history may be incomplete.
type JobRecord struct {
	jobHeader
	FirstKey    string       // the first key attempted for Latest.Time
	Cron, Zone  string       // opaque text from the hold's metadata
	Attempts    []JobAttempt // newest first
	LastSuccess *JobAttempt  // of any run; may be nil

	// The following fields require followsRuns.
	currentKey     string      // of a job without a schedule
	backfilled     bool        // LastSuccess belongs to an older run
	currentSuccess *JobAttempt // valid if backfilled; may be nil
	missed, failed runSpans
}

// CurrentSuccess returns the last success of a run that was current at that time, or nil.
func (r *JobRecord) CurrentSuccess() *JobAttempt {
	if r.backfilled {
		return r.currentSuccess
	}
	return r.LastSuccess
}

// eachAttempt calls f for every stored copy of an attempt.
func (r *JobRecord) eachAttempt(f func(*JobAttempt)) {
	for i := range r.Attempts {
		f(&r.Attempts[i])
	}
	for _, a := range []*JobAttempt{r.LastSuccess, r.currentSuccess} {
		if a != nil {
			f(a)
		}
	}
}

// add applies an attempt that ended at cluster time now, and returns the runs missed before it.
func (r *JobRecord) add(a JobAttempt, metadata map[string]string, now int64) []RunSpan {
	start := newJobStart(a.Key, metadata, a.Wall-a.Duration)
	missed, isCurrent := r.start(start, metadata, a.Wall)
	r.Attempts = slices.Insert(r.Attempts[:min(len(r.Attempts), MaxJobAttempts-1)], 0, a)
	switch {
	case a.Outcome == OutcomeOK && isCurrent:
		r.Failures = 0
		r.currentSuccess = nil
		r.backfilled = false
		r.LastSuccess = &a
	case a.Outcome == OutcomeOK:
		r.currentSuccess = r.CurrentSuccess()
		r.backfilled = true
		r.LastSuccess = &a
	case isCurrent:
		r.Failures++
	}
	if r.followsRuns {
		r.settle(start, &a, isCurrent)
	}
	r.updated = now
	r.fence = a.Fence
	// A manual run with another key must not expire a yearly job before that job is due.
	r.Until = after(now, JobRetention+2*max(start.run.Length, r.Latest.Length, r.current.Length))
	return missed
}

// start applies the start of an attempt at a later wall time. See begin for the results.
func (r *JobRecord) start(s jobStart, metadata map[string]string, wall int64) (missed []RunSpan, isCurrent bool) {
	r.advance(s.key, metadata, wall)
	if !r.followsRuns {
		return nil, true
	}
	return r.begin(s)
}

// advance updates the latest run for an attempt with the given key and hold metadata.
func (r *JobRecord) advance(key string, metadata map[string]string, wall int64) {
	run := ParseRun(key)
	if run.supersedes(r.Latest, wall) {
		if r.FirstKey == "" || run.Time != r.Latest.Time {
			r.FirstKey = key
		}
		r.Latest = run
	}
	// A cron key without an expression keeps the stored one, because clients up to 0.3.0 send none.
	isPeriod := run.Scheduled() && !run.Cron
	if !r.followsRuns && run == r.Latest && (metadata[JobCronMetadata] != "" || isPeriod) {
		r.Cron = metadata[JobCronMetadata]
		r.Zone = metadata[JobZoneMetadata]
	}
}

// shorten removes the least useful part of a record, and reports false if only the fields that
// determine the job's state and first key remain.
func (r *JobRecord) shorten() bool {
	switch {
	case len(r.Attempts) > 1:
		r.Attempts = r.Attempts[:len(r.Attempts)-1]
	case len(r.missed)+len(r.failed) > 0:
		r.missed = nil
		r.failed = nil
	case r.LastSuccess != nil:
		r.LastSuccess = nil
		r.currentSuccess = nil
	case r.Cron != "" || r.Zone != "":
		r.Cron = ""
		r.Zone = ""
	case len(r.Attempts) == 1:
		r.Attempts = nil
	default:
		return false
	}
	return true
}

// Flags of an encoded header. Release 0.4.0 stores only jobIsCron.
const (
	jobIsCron byte = 1 << iota
	jobFollowsRuns
)

func (h *jobHeader) fields(f *fields) {
	f.int(&h.Latest.Time)
	f.int(&h.Latest.Length)
	var flags byte
	if h.Latest.Cron {
		flags |= jobIsCron
	}
	if h.followsRuns {
		flags |= jobFollowsRuns
	}
	enum(f, &flags)
	if flags&^(jobIsCron|jobFollowsRuns) != 0 || flags&jobFollowsRuns != 0 && f.predates(version.V050) {
		f.r.fail("unknown flags in a job record")
	}
	h.Latest.Cron = flags&jobIsCron != 0
	h.followsRuns = flags&jobFollowsRuns != 0
	f.uint(&h.Failures)
	f.int(&h.Until)
	f.int(&h.updated)
	f.uint(&h.fence)
	if h.followsRuns {
		h.current.fields(f)
		f.int(&h.resumes)
		f.int(&h.missedAt)
		f.int(&h.failedAt)
	}
}

func (r *JobRecord) fields(f *fields) {
	r.jobHeader.fields(f)
	f.string(&r.FirstKey)
	f.string(&r.Cron)
	f.string(&r.Zone)
	n := uint64(len(r.Attempts))
	f.uint(&n)
	if n > MaxJobAttempts {
		f.r.fail("too many attempts in a job record")
		return
	}
	if f.reads && n > 0 {
		r.Attempts = make([]JobAttempt, n)
	}
	for i := range r.Attempts {
		r.Attempts[i].fields(f)
	}
	optionalAttempt(f, &r.LastSuccess)
	if r.followsRuns {
		f.string(&r.currentKey)
		f.bool(&r.backfilled)
		optionalAttempt(f, &r.currentSuccess)
		r.missed.fields(f)
		r.failed.fields(f)
	}
}

func optionalAttempt(f *fields, a **JobAttempt) {
	present := *a != nil
	f.bool(&present)
	if present {
		part(f, a).fields(f)
	}
}

func (a *JobAttempt) fields(f *fields) {
	f.string(&a.Key)
	f.string(&a.Owner)
	f.uint(&a.Fence)
	f.int(&a.Wall)
	f.int(&a.Duration)
	enum(f, &a.Outcome)
	a.flags(f)
	if a.HasExitCode {
		f.int(&a.ExitCode)
	}
	f.string(&a.Reason)
}

// Flags of an encoded attempt. Releases up to 0.5.0 store only attemptHasExitCode.
const (
	attemptHasExitCode byte = 1 << iota
	attemptUnmarked
)

func (a *JobAttempt) flags(f *fields) {
	var flags byte
	if a.HasExitCode {
		flags |= attemptHasExitCode
	}
	if a.Unmarked {
		flags |= attemptUnmarked
	}
	enum(f, &flags)
	a.HasExitCode = flags&attemptHasExitCode != 0
	a.Unmarked = flags&attemptUnmarked != 0
	if flags&^(attemptHasExitCode|attemptUnmarked) != 0 || a.Unmarked && f.predates(version.V060) {
		f.r.fail("unknown flags in a job attempt")
	}
}

// encodedJob is a stored JobRecord. The encoded form takes less than half the memory, and its size
// is easy to account for. The bytes are immutable and always valid.
type encodedJob []byte

// encode overwrites buf with the record.
func (r *JobRecord) encode(buf []byte) encodedJob {
	f := fields{b: buf[:0]}
	r.fields(&f)
	return f.b
}

func (e encodedJob) header() (h jobHeader) {
	h.fields(&fields{reads: true, r: reader{data: e, version: SnapshotVersion}})
	return h
}

func (e encodedJob) decode() (r JobRecord) {
	r.fields(&fields{reads: true, r: reader{data: e, version: SnapshotVersion}})
	return r
}
