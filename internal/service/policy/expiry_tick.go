package policy

import "time"

// NoDue is the instant of cluster time at which something ends while nothing does.
const NoDue int64 = 1<<63 - 1

// Tick says what to do about what ends next, at due in cluster time: propose a Tick now, or look again after a while;
// 0 means that there is nothing to wait for. Ticks alone make time pass in an idle cluster; one at a time is under way. While this
// leader does not serve it proposes none: time must not end what clients can't renew.
func Tick(due, now int64, leading, serving, inFlight bool) (propose bool, again time.Duration) {
	switch {
	case due == NoDue || !leading || !serving || inFlight:
		return false, 0
	case due > now:
		return false, time.Duration(due - now)
	}
	return true, 0
}
