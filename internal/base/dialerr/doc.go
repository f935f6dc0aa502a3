// Package dialerr classifies connection errors, so that a check does not mistake a fault of this
// host for the absence of a member.
package dialerr
