package policy

import (
	"errors"
	"time"

	"github.com/coordd/coordd/pkg/raft"
)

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

// Rejection is what a client may be told about a command that was not proposed.
type Rejection uint8

// The refusals.
const (
	Silence  Rejection = iota // the true leader's answer must win; the client asks again
	Busy                      // BUSY: nothing was done, ask again
	TooLarge                  // TOO_LARGE
)

// Reject says what may be said about a request that failed with err, or was not taken because too much is under way. Only within a valid lease is it certain
// that nobody else leads and grants: a node in doubt stays silent.
func Reject(err error, leased bool) Rejection {
	switch {
	case !leased:
	case errors.Is(err, raft.ErrBusy), errors.Is(err, raft.ErrTransferring):
		return Busy
	case errors.Is(err, raft.ErrTooLarge):
		return TooLarge
	}
	return Silence
}
