package policy

import "time"

// NoDue indicates that no deadline is pending.
const NoDue int64 = 1<<63 - 1

// Tick decides whether to propose a Tick. due is the next deadline in cluster time. If no Tick is
// needed yet, recheckAfter is the delay before the next check, or 0 if there is nothing to wait
// for. In an idle cluster only Ticks advance the time, and at most one is in flight. A leader that
// is not serving does not propose Ticks, because sessions must not expire while clients cannot
// renew them.
func Tick(due, now int64, leading, serving, inFlight bool) (propose bool, recheckAfter time.Duration) {
	switch {
	case due == NoDue || !leading || !serving || inFlight:
		return false, 0
	case due > now:
		return false, time.Duration(due - now)
	}
	return true, 0
}

const (
	// IdleTick is the longest time that a serving leader goes without an entry. A node that restarts
	// resumes cluster time from its last entry, so IdleTick bounds the time that a crash discards.
	IdleTick = time.Minute
	// finalTickAge is the age of the last entry above which a leader proposes a Tick before it
	// steps down. A busy leader thus hands over without an extra commit.
	finalTickAge = 100 * time.Millisecond
)

// TickDue returns the cluster time at which the log needs its next entry. deadline is the next
// deadline or NoDue, and last is the time of the last applied entry.
func TickDue(deadline, last int64) int64 {
	return min(deadline, last+int64(IdleTick))
}

// NeedsFinalTick reports whether a leader should propose a Tick before it steps down or stops. Its
// successor may have restarted since the last entry, and would discard the time in between.
func NeedsFinalTick(last, now int64, serving bool) bool {
	return serving && now-last > int64(finalTickAge)
}
