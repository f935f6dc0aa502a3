package retry

import (
	"errors"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/verb"
)

// Class decides how calls, waits and loops react to an error. clients/testdata/errors.json is the
// policy that all clients share.
//
// A Class is also an error, so that another error can declare its class to errors.Is.
type Class string

// The classes of errors.
const (
	Final        Class = "final"         // a retry has the same result
	Outage       Class = "outage"        // no leader responded
	Busy         Class = "busy"          // the cluster is overloaded
	Throttled    Class = "throttled"     // the namespace has exceeded its rate
	Quota        Class = "quota"         // the namespace is full
	Login        Class = "login"         // a node rejected the credentials
	Lost         Class = "lost"          // the lock or session has ended
	OtherCluster Class = "other_cluster" // the response came from another cluster
)

func (c Class) Error() string { return string(c) }

// Temporary reports whether the same request may succeed without a change by its caller or an
// operator.
func (c Class) Temporary() bool { return c == Outage || c == Busy || c == Throttled }

// precedence orders the classes for an error with several causes. A rejected login or a BUSY
// explains the timeout that follows it.
var precedence = [...]Class{Login, Throttled, Busy, Outage, Lost, Quota, OtherCluster}

// ClassOf returns the class of err. It returns Final for nil.
func ClassOf(err error) Class {
	for _, c := range precedence {
		if errors.Is(err, c) {
			return c
		}
	}
	return Final
}

// ClassOfResponse returns the class of an error response. It returns Final for nil.
func ClassOfResponse(e *coorddv1.Error) Class {
	switch e.GetCode() {
	case coorddv1.CodeBusy, coorddv1.CodeWindowFull, coorddv1.CodeChangeInProgress:
		if e.GetDetails().GetReason() == verb.ReasonRateLimit {
			return Throttled
		}
		return Busy
	case coorddv1.CodeQuota:
		return Quota
	case coorddv1.CodeNotHeld, coorddv1.CodeSessionExpired, coorddv1.CodeSessionUnknown, coorddv1.CodeLeaseLost:
		return Lost
	case coorddv1.CodeWrongCluster:
		return OtherCluster
	case coorddv1.CodeOutcomeUnknown:
		return Outage
	}
	if e.GetRetryable() {
		return Outage
	}
	return Final
}

// WithClass returns an error that has the text of err, wraps err, and belongs to a class.
func WithClass(err error, c Class) error { return &classified{err, c} }

type classified struct {
	error
	class Class
}

func (e *classified) Unwrap() error        { return e.error }
func (e *classified) Is(target error) bool { return target == e.class }
