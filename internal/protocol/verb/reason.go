package verb

import (
	"strings"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
)

// Values of ErrorDetails.reason, which distinguishes errors that have the same code. The values are
// part of the protocol.
const (
	ReasonUnknownField     = "unknown_field"
	ReasonLeaderTooOld     = "leader_too_old"
	ReasonOriginNotAllowed = "origin_not_allowed"
	ReasonTLSRequired      = "tls_required"

	ReasonConfirmationRequired = "confirmation_required"
	ReasonMarkMayHaveExpired   = "mark_may_have_expired"

	// With ReasonRateLimit, ErrorDetails.expires_in is the pause after which a retry is admitted.
	ReasonRateLimit = "rate_limit"
)

// HeaderReason carries the reason in an HTTP error response whose body is plain text.
const HeaderReason = "Coordd-Reason"

// WithReason sets the reason of an error from [coorddv1.NewError], and returns the error.
func WithReason(e *coorddv1.Error, reason string) *coorddv1.Error {
	e.Details.Reason = &reason
	return e
}

// IsUnknownField reports whether an error response rejects a field that the node does not know.
func IsUnknownField(code, message string, details *coorddv1.ErrorDetails) bool {
	if code != coorddv1.CodeBadRequest {
		return false
	}
	if reason := details.GetReason(); reason != "" {
		return reason == ReasonUnknownField
	}
	return strings.HasPrefix(message, legacyUnknownField)
}

// legacyUnknownField begins the message of releases up to 0.3.0, which send no reason. Those
// releases also match this text in the responses of newer nodes.
const legacyUnknownField = "unknown field "

// ProbeKey is the job key of a lock.once request that only detects the leader's features.
const ProbeKey = "-"
