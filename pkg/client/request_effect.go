package client

import (
	"errors"

	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/retry"
	"github.com/coordd/coordd/internal/protocol/verb"
)

// effect classifies a request by the possible side effects of an unanswered attempt.
type effect uint8

const (
	noEffect    effect = iota // a read
	renewing                  // a keepalive: every rejection means that the session is unusable
	allocating                // an allocation without a session: a duplicate execution leaves a gap
	sequenced                 // a command with a seq: executed at most once
	unsequenced               // any other command: a retry may be rejected because of an earlier attempt
)

func effectOf(v *verb.Spec, req proto.Message) effect {
	if v.NoEffect() {
		return noEffect
	}
	if m, ok := req.(interface{ GetSeq() uint64 }); ok && m.GetSeq() != 0 {
		return sequenced
	}
	switch {
	case v == verb.SessionKeepalive:
		return renewing
	case v.Session == verb.Optional:
		return allocating
	}
	return unsequenced
}

// conclusive reports whether the rejection of one attempt also applies to the unanswered attempts.
func (e effect) conclusive(rejection error) bool {
	var r *Error
	switch {
	case e == noEffect, e == renewing, !errors.As(rejection, &r):
		return true
	case r.Details == nil: // denied by NATS; permissions may have changed between attempts
		return false
	case e == sequenced:
		return retry.IsCached(r.Code)
	case e == allocating:
		// Callers handle these codes by creating the sequence or lowering the count, then retrying.
		return r.Code == coorddv1.CodeSeqNotFound || r.Code == coorddv1.CodeCountTooLarge
	}
	return false
}

// inconclusive converts a rejection to an unknown-outcome error if another attempt may have been
// executed. The result must not match the rejection, or callers would conclude that nothing was
// executed.
func inconclusive(rejection error) error {
	return localError(coorddv1.CodeOutcomeUnknown,
		"the request may have been executed: one attempt got no response, and another was rejected: %v", rejection)
}
