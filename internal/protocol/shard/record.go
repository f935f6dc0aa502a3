package shard

import "time"

// Limits of a report. The state machine enforces them, so a change requires a new command version.
const (
	// MaxFailures is the maximum number of examples in a report.
	MaxFailures = 8
	// MaxErrorBytes limits the error text of an example.
	MaxErrorBytes = 128
	// MaxDrain is the longest drain time.
	MaxDrain = time.Hour
)

// Phase is the stage of a worker's membership. The values are stored, and match the protocol's.
type Phase uint8

// Phases of a worker.
const (
	// Waiting accepts no shards yet, or has vacated its slot.
	Waiting Phase = 1
	// Active accepts shards.
	Active Phase = 2
	// Leaving hands over its shards before an exit.
	Leaving Phase = 3
)

// Report is a worker's configuration and health.
type Report struct {
	Count    int
	Worker   string
	Origin   string // identifies the worker across restarts
	Phase    Phase
	Drain    time.Duration
	Broken   bool // most of the worker's shards are failing
	Failing  int
	Failures []Failure // examples
}

// Failure is the latest error of a failing shard.
type Failure struct {
	Shard int
	Error string
}

// Entry is the latest report of one session.
type Entry struct {
	Report
	Session uint64
	Since   int64 // cluster time at which the phase began

	Crashed   bool  // the session ended without an exit report
	CrashedAt int64 // cluster time
	CrashWall int64 // Unix nanoseconds; 0 if unknown
}

// Record is the durable state of a group. The zero value means that the group has no record.
type Record struct {
	Count   int
	Crashed bool    // the latest worker to end crashed, and no worker has reported as active since
	Entries []Entry // sorted by session
}

// RelevantTo returns the entries that affect a worker's decisions, without their examples. Sending
// all entries to all workers would take quadratic bandwidth.
func (r Record) RelevantTo(worker, origin string) (entries []Entry) {
	for _, e := range r.Entries {
		unhealthy := !e.Crashed && (e.Broken || e.Failing > 0)
		if unhealthy || e.Worker == worker || e.Origin == origin {
			e.Failures = nil
			entries = append(entries, e)
		}
	}
	return entries
}
