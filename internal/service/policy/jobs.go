package policy

import (
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/version"
)

// RunQuery identifies the run of a job that a lock.once request checks.
type RunQuery struct {
	Namespace, Name, Key string
	// FromSchedule is true if the leader derived Key from a cron expression.
	FromSchedule bool
	// ByTime selects whether the scheduled time alone identifies the run. Nil means false, with a
	// warning if that choice repeats a scheduled time.
	ByTime *bool
}

// RunStatus is the result of LookUpRun.
type RunStatus struct {
	Key      string // the key with which the caller acquires the lock and completes the job
	FirstKey string // the key that all attempts expose; set only for a cron key with ByTime
	Done     bool
	Mark     machine.Mark // valid if Done
	// OtherKey is the key under which another schedule completed the same time, if the caller needs
	// a warning.
	OtherKey string
}

// LookUpRun determines a run's key and whether that run is done.
func LookUpRun(v machine.Reader, q RunQuery) RunStatus {
	byTime := q.ByTime != nil && *q.ByTime
	s := RunStatus{Key: q.Key}
	if byTime && machine.ParseRun(q.Key).Cron {
		s.FirstKey = v.FirstKey(q.Namespace, q.Name, q.Key)
		if q.FromSchedule {
			s.Key = s.FirstKey
		}
	}
	s.Mark, s.Done = v.RunMark(q.Namespace, q.Name, q.Key, byTime)
	if s.Done {
		s.Mark.Key = s.Key // the Python client of 0.3.0 rejects any other key
	} else if q.ByTime == nil {
		other, _ := v.RunMark(q.Namespace, q.Name, q.Key, true)
		s.OtherKey = other.Key
	}
	return s
}

// EnablesJobs reports whether the leader must propose EnableJobs ahead of cmds. lowestVersion
// returns the command version that all members support, and is called only if a job starts.
func EnablesJobs(enabled bool, cmds []machine.Command, lowestVersion func() uint32) bool {
	if enabled {
		return false
	}
	for i := range cmds {
		if cmds[i].StartsJob() {
			return lowestVersion() >= version.V040
		}
	}
	return false
}
