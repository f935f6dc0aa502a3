package client

import (
	"errors"
	"fmt"
	"strings"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/retry"
	"github.com/coordd/coordd/internal/protocol/session"
)

// Sentinel errors, for use with errors.Is. In most cases the matching error is an *[Error], which
// carries the details.
var (
	// ErrBadRequest means that a request is malformed or one of its values is out of range.
	ErrBadRequest = errors.New("bad request")

	// ErrDenied means that the credentials or session secret were rejected, or that the user lacks
	// permission.
	ErrDenied = errors.New("permission denied")

	// ErrWaitTimeout means that the limit set by [Wait] expired. The lock was not acquired.
	ErrWaitTimeout = errors.New("timed out waiting for lock")

	// ErrNotHeld means that the session holds no lock or reservation with the given name and
	// fencing token.
	ErrNotHeld = retry.WithClass(errors.New("lock is not held with this fence"), retry.Lost)

	// ErrSessionExpired means that the session expired or was resumed elsewhere, and that its locks
	// are lost. It is also the cause of their contexts.
	ErrSessionExpired = retry.WithClass(errors.New("session expired"), retry.Lost)

	// ErrNoLeader means that the client could not reach a leader, for example during an election or
	// a network outage.
	ErrNoLeader = retry.WithClass(errors.New("no leader available"), retry.Outage)

	// ErrBusy means that the namespace has exceeded its rate limit, or that the leader or the session
	// has too many requests in flight. Retry after a backoff.
	ErrBusy = retry.WithClass(errors.New("service is busy"), retry.Busy)

	// ErrQuota means that the request would exceed a quota of the namespace or the cluster.
	ErrQuota = retry.WithClass(errors.New("quota exceeded"), retry.Quota)

	// ErrTimeout means that no response arrived within the client timeout; see [WithTimeout].
	ErrTimeout = retry.WithClass(errors.New("request timed out"), retry.Outage)

	// ErrOutcomeUnknown means that a command may or may not have been executed. The returned error
	// also wraps the underlying failure, so check for ErrOutcomeUnknown first.
	ErrOutcomeUnknown = errors.New("outcome unknown")

	// ErrLockLost is the cause of a lock's context when the lock was lost while its session was
	// still alive, for example because its [MaxHold] expired.
	ErrLockLost = session.ErrLost

	// ErrForced is the cause of a lock's context when an operator force-released the lock.
	ErrForced = session.ErrForced

	// ErrReleased is the cause of a lock's context when the holder released the lock or closed its
	// session.
	ErrReleased = session.ErrReleased

	// ErrClosed is returned by calls on a closed client, session or ID generator.
	ErrClosed = errors.New("closed")
)

// Error is an error response from the service, or an equivalent error that the client generated
// locally. Package coorddv1 defines the codes, and `coordd errors` lists them.
type Error struct {
	Code      string // error code, such as LOCKED or QUOTA
	Number    int    // numeric status, as in the Nats-Service-Error-Code header
	Message   string // human-readable description
	Retryable bool   // whether the same call may succeed later
	Leader    string // name of the leader, if the responding node knows it

	// Details holds additional information from the service. It is nil for local errors.
	Details *coorddv1.ErrorDetails
}

// Error returns the message and the code.
func (e *Error) Error() string {
	if e.Message == "" {
		return e.Code
	}
	return e.Message + " (" + e.Code + ")"
}

// sentinels maps the Go names in the code table to their errors.
var sentinels = map[string]error{
	"ErrBadRequest": ErrBadRequest, "ErrDenied": ErrDenied, "ErrWaitTimeout": ErrWaitTimeout, "ErrNotHeld": ErrNotHeld,
	"ErrSessionExpired": ErrSessionExpired, "ErrNoLeader": ErrNoLeader, "ErrBusy": ErrBusy, "ErrQuota": ErrQuota,
	"ErrOutcomeUnknown": ErrOutcomeUnknown,
}

// Is reports whether target is the sentinel error for e's code.
func (e *Error) Is(target error) bool {
	if class, ok := target.(retry.Class); ok {
		return class == retry.ClassOfResponse(e.response())
	}
	if e.Code == coorddv1.CodeTimeout {
		return target == ErrTimeout
	}
	info, ok := coorddv1.LookupCode(e.Code)
	return ok && info.GoName != "" && sentinels[info.GoName] == target
}

// response returns the fields that determine the error's class.
func (e *Error) response() *coorddv1.Error {
	return &coorddv1.Error{Code: e.Code, Retryable: e.Retryable, Details: e.Details}
}

// LockedError is returned by a non-blocking call, such as [Client.TryLock], when the lock is
// unavailable. Extract it, or the *[Error] that it wraps, with errors.As.
type LockedError struct {
	Name      string        // name of the lock
	Holder    string        // owner of the holder's session
	Fence     uint64        // fencing token of the holder
	Queue     int           // number of waiters
	ExpiresIn time.Duration // remaining TTL of the holder's session; 0 if unknown
	noun      string        // kind of primitive, if not a lock
	err       *Error
}

// Error describes the lock and its holder.
func (e *LockedError) Error() string {
	var b strings.Builder
	switch {
	case e.noun == "semaphore" && e.err != nil:
		return fmt.Sprintf("semaphore %q: %s", e.Name, e.err.Message)
	case e.Name != "":
		fmt.Fprintf(&b, "lock %q is held", e.Name)
	case e.err != nil && e.err.Message != "": // LockAll failed on one of its locks
		return e.err.Message
	default:
		b.WriteString("lock is held")
	}
	if e.Holder != "" {
		fmt.Fprintf(&b, " by %s", e.Holder)
	}
	fmt.Fprintf(&b, " (fence %d", e.Fence)
	if e.ExpiresIn > 0 {
		fmt.Fprintf(&b, ", %.1f s left", e.ExpiresIn.Seconds())
	}
	if e.Queue > 0 {
		fmt.Fprintf(&b, ", %d waiting", e.Queue)
	}
	return b.String() + ")"
}

// Unwrap returns the underlying *[Error].
func (e *LockedError) Unwrap() error { return e.err }

// DeadlockError is returned when waiting for a lock would deadlock: each waiter in the cycle holds
// a lock that the previous one is waiting for. Extract it, or the *[Error] that it wraps, with
// errors.As.
//
// The service detects only declared dependencies. To declare one, acquire the inner lock with a
// context derived from the outer lock's [Lock.Context], or from the context that [Client.Do] passes
// to its function.
type DeadlockError struct {
	Name  string   // name of the requested lock
	Cycle []string // one line per waiter in the cycle, starting with this call
	err   *Error
}

// Error describes the cycle.
func (e *DeadlockError) Error() string {
	return fmt.Sprintf("waiting for %q would deadlock: %s", e.Name, strings.Join(e.Cycle, ", "))
}

// Unwrap returns the underlying *[Error].
func (e *DeadlockError) Unwrap() error { return e.err }

// errorOf converts a protocol error to this package's error types. name is the resource name from
// the request.
func errorOf(e *coorddv1.Error, name string) error {
	err := &Error{
		Code:      e.GetCode(),
		Number:    int(e.GetNumber()),
		Message:   e.GetMessage(),
		Retryable: e.GetRetryable(),
		Leader:    e.GetLeader(),
		Details:   e.GetDetails(),
	}
	d := err.Details
	switch err.Code {
	case coorddv1.CodeDeadlock:
		return &DeadlockError{Name: name, Cycle: d.GetCycle(), err: err}
	case coorddv1.CodeLocked:
		return &LockedError{
			Name:      name,
			Holder:    d.GetHolder(),
			Fence:     d.GetFence(),
			Queue:     int(d.GetQueue()),
			ExpiresIn: d.GetExpiresIn().AsDuration(),
			err:       err,
		}
	}
	return err
}

// localError creates an Error with the given code on the client side.
func localError(code, format string, args ...any) *Error {
	e := coorddv1.NewError(code, fmt.Sprintf(format, args...))
	return &Error{Code: e.Code, Number: int(e.Number), Message: e.Message, Retryable: e.Retryable}
}

// codeOf returns the code of the *Error in err, or "" if err wraps none.
func codeOf(err error) string {
	if err == nil {
		return ""
	}
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Code
	}
	return ""
}

// isUnknown reports whether the command may have been executed despite err.
func isUnknown(err error) bool { return errors.Is(err, ErrOutcomeUnknown) }

// sessionGone reports whether err means that the session has expired or is unknown to the service.
func sessionGone(err error) bool {
	switch codeOf(err) {
	case coorddv1.CodeSessionExpired, coorddv1.CodeSessionUnknown:
		return true
	}
	return false
}

// matchAlso returns err with its own text, as an error that also matches other.
func matchAlso(err, other error) error { return &alsoError{err, other} }

type alsoError struct{ err, other error }

func (e *alsoError) Error() string   { return e.err.Error() }
func (e *alsoError) Unwrap() []error { return []error{e.err, e.other} }
