package policy

import (
	"errors"

	"github.com/coordd/coordd/pkg/raft"
)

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
