package handler

import (
	"fmt"
	"strings"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/document"
	"github.com/coordd/coordd/internal/protocol/verb"
)

// Errorf returns an error with the given code.
func Errorf(code, format string, args ...any) *coorddv1.Error {
	return coorddv1.NewError(code, fmt.Sprintf(format, args...))
}

// BadName returns a BAD_NAME error.
func BadName(format string, args ...any) *coorddv1.Error {
	return Errorf(coorddv1.CodeBadName, format, args...)
}

// BadRequest returns a BAD_REQUEST error.
func BadRequest(format string, args ...any) *coorddv1.Error {
	return Errorf(coorddv1.CodeBadRequest, format, args...)
}

// NeedsUpgrade returns the error for a request that exceeds the cluster's version limit.
func NeedsUpgrade(v *verb.Spec) *coorddv1.Error {
	return Errorf(coorddv1.CodeBusy, "%s is unavailable %s", v.Name, verb.UntilFinished)
}

func unsupported(subject string) *coorddv1.Error {
	return BadRequest("%s is not supported by this version", subject)
}

// checkFailure converts the result of one of the machine's Check functions to an error. It returns
// nil if text is empty.
func checkFailure(code machine.Code, text string) *coorddv1.Error {
	if text == "" {
		return nil
	}
	return coorddv1.NewError(code.String(), text)
}

func badRequestIf(text string) *coorddv1.Error { return checkFailure(machine.CodeBadRequest, text) }

// ReplyError converts the machine's reply to a failed command into an error.
func ReplyError(n Node, v *verb.Spec, name string, r *machine.Reply) *coorddv1.Error {
	e := coorddv1.NewError(r.Code.String(), errorText(v, name, r))
	e.Leader = n.Settings().Name
	if d := r.Detail; d != nil &&
		(d.Holder != "" || d.Fence != 0 || d.Queue != 0 || d.ExpiresIn != 0 || len(d.Cycle) > 0) {
		e.Details = &coorddv1.ErrorDetails{
			Holder:    d.Holder,
			Fence:     d.Fence,
			Queue:     d.Queue,
			ExpiresIn: durationOf(d.ExpiresIn),
			Cycle:     presentCycle(d.Cycle),
		}
	}
	if d := r.Detail; d != nil && d.Seq != 0 {
		e.Details.Seq = new(d.Seq)
	}
	if v == verb.FenceAdvance && e.Details.GetFence() == machine.MaxUnconfirmedFence {
		return verb.WithReason(e, verb.ReasonConfirmationRequired)
	}
	return e
}

func errorText(v *verb.Spec, name string, r *machine.Reply) string {
	d := r.Detail
	if r.Code == machine.CodeLocked && d != nil && d.Fence != 0 {
		holder := document.Quote(d.Holder)
		if d.Holder == "" {
			holder = fmt.Sprintf("session %d", d.HolderID)
		}
		subject, cause := "lock "+document.Quote(name), d.Text
		// Identifies one lock of an acquire-all.
		if named, ok := strings.CutPrefix(cause, machine.TextLockHeld+": "); ok {
			subject, cause = "lock "+named, ""
		} else if name == "" {
			subject = "a requested lock"
		}
		text := fmt.Sprintf("%s is held by %s (fence %d, %.1f s left)",
			subject, holder, d.Fence, time.Duration(d.ExpiresIn).Seconds())
		if cause != "" && cause != machine.TextLockHeld {
			text += "; " + document.SingleLine(cause)
		}
		return text
	}
	if d != nil && d.Text != "" {
		return withName(v.Name, name, r.Code.String(), document.SingleLine(d.Text))
	}
	if name != "" {
		return fmt.Sprintf("%s %s: %s", v.Name, document.Quote(name), meaning(r.Code.String()))
	}
	return fmt.Sprintf("%s: %s", v.Name, meaning(r.Code.String()))
}

func meaning(code string) string {
	info, _ := coorddv1.LookupCode(code)
	return info.Meaning
}

// nameSpecificCodes are the codes for errors that concern a particular sequence or pool. Other
// errors, such as an expired session, are unrelated to the name.
var nameSpecificCodes = map[string]bool{
	coorddv1.CodeSeqNotFound:   true,
	coorddv1.CodeSeqConflict:   true,
	coorddv1.CodeSeqBackward:   true,
	coorddv1.CodeSeqExhausted:  true,
	coorddv1.CodeRestored:      true,
	coorddv1.CodeCountTooLarge: true,
	coorddv1.CodeBadRequest:    true,
	coorddv1.CodeNotHeld:       true,
	coorddv1.CodeQuota:         true,
	coorddv1.CodePoolFull:      true,
	coorddv1.CodeLimitMismatch: true,
	coorddv1.CodeLeaseLost:     true,
	coorddv1.CodeNotFound:      true,
}

// withName inserts the name of the sequence or pool into an error text, which pkg/idgen writes
// without one: "sequence is exhausted" becomes `sequence "orders" is exhausted`.
func withName(verb, name, code, text string) string {
	noun := ""
	switch {
	case name == "" || !nameSpecificCodes[code]:
		return text
	case strings.HasPrefix(verb, "id."):
		noun = "sequence"
	case strings.HasPrefix(verb, "worker."):
		noun = "pool"
	default:
		return text
	}
	named := noun + " " + document.Quote(name)
	if rest, ok := strings.CutPrefix(text, noun+" "); ok {
		return named + " " + rest
	}
	return named + ": " + text
}
