package stall

import (
	"errors"
	"time"
)

// Error is the failure of a request, with the limit for the calls that wait behind it.
type Error struct {
	Err      error
	Timeout  time.Duration
	TimedOut error // the result of a call whose timeout expires
}

func (e *Error) Error() string { return e.Err.Error() }
func (e *Error) Unwrap() error { return e.Err }

// Limit is the end of a call's wait. The zero value never expires.
type Limit struct {
	Expired <-chan time.Time
	Err     error
}

// Behind returns the limit of a call that began at the given time, after an earlier request has
// ended with err. Only an *Error sets a limit.
func Behind(err error, began time.Time) Limit {
	e, ok := errors.AsType[*Error](err)
	if !ok {
		return Limit{}
	}
	return Limit{Expired: time.After(e.Timeout - time.Since(began)), Err: e.TimedOut}
}
