package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strings"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/base/files"
)

// Exit codes shared by all commands.
const (
	exitOK          = 0
	exitError       = 1
	exitUsage       = 2
	exitConflict    = 3 // lock not acquired
	exitLost        = 4 // lock lost while the command ran
	exitUnreachable = 5 // no leader, or cluster unreachable
	exitDenied      = 6
)

// failure is an error with an exit code and a JSON representation.
type failure struct {
	exit    int
	code    string // protocol error code
	message string // overrides the text of err if set
	body    *errorBody
	err     error
}

func (f *failure) Error() string {
	if f.message != "" {
		return f.message
	}
	return f.err.Error()
}

func (f *failure) Unwrap() error { return f.err }

// errorBody is the protocol's JSON error object.
type errorBody struct {
	Code      string          `json:"code"`
	Number    int             `json:"number"`
	Message   string          `json:"message"`
	Retryable bool            `json:"retryable"`
	Leader    string          `json:"leader"`
	Details   json.RawMessage `json:"details"`
}

// usagef returns a usage error, which has exit code 2.
func usagef(format string, args ...any) error {
	return &failure{exit: exitUsage, code: "BAD_REQUEST", err: fmt.Errorf(format, args...)}
}

// localFailure marks err as a local error. Local errors are not reported as INTERNAL, because the
// user can fix them and the node logs contain no further details.
func localFailure(err error) error {
	var f *failure
	if err == nil || errors.As(err, &f) {
		return err
	}
	return &failure{exit: exitError, code: fileCode(err), err: err}
}

func fileCode(err error) string {
	if errors.Is(err, fs.ErrNotExist) {
		return coorddv1.CodeNotFound
	}
	return coorddv1.CodeBadRequest
}

// unreachablef returns an error for an unreachable cluster, which has exit code 5.
func unreachablef(format string, args ...any) error {
	return &failure{exit: exitUnreachable, code: "TIMEOUT", err: fmt.Errorf(format, args...)}
}

// exitStatus sets the exit code without printing a message, for example after the command under
// `lock run` has reported its own error.
type exitStatus int

func (e exitStatus) Error() string { return fmt.Sprintf("exit status %d", int(e)) }

// exitCode returns the process exit code for err.
func exitCode(err error) int {
	var status exitStatus
	var f *failure
	switch {
	case err == nil:
		return exitOK
	case errors.As(err, &status):
		return int(status)
	case errors.As(err, &f):
		return f.exit
	case errors.Is(err, context.DeadlineExceeded):
		return exitUnreachable
	}
	return exitError
}

// explainedError is a file error annotated with its likely cause.
type explainedError struct {
	err   error
	cause *files.Error
}

func (e *explainedError) Error() string { return e.err.Error() + ": " + e.cause.Error() }

func (e *explainedError) Unwrap() error { return e.err }

// explainFileError annotates a file error with the reason that the file is inaccessible, unless the
// error already includes the reason.
func explainFileError(err error) error {
	if _, ok := errors.AsType[*files.Error](err); ok {
		return err
	}
	if cause := files.ExplainIn("", err); cause != nil {
		return &explainedError{err, cause}
	}
	return err
}

// report writes err to w in the given format.
func report(w io.Writer, format outputFormat, err error) {
	var status exitStatus
	if err == nil || errors.As(err, &status) {
		return
	}
	if format == outputText {
		fmt.Fprintln(w, "coordd: "+strings.TrimRight(err.Error(), "\n"))
		return
	}
	b, mErr := json.Marshal(map[string]errorBody{"error": bodyOf(err)})
	if mErr != nil { // cannot happen: all fields are encodable
		fmt.Fprintln(w, "coordd: "+err.Error())
		return
	}
	_ = writeDocument(w, format, b) // a failed write to stderr cannot be reported
}

// noDetails is the details object for an error that has no details: all fields are present and
// empty.
var noDetails = json.RawMessage(`{"holder":"","fence":"0","queue":"0","expires_in":"0s","cycle":[]}`)

// bodyOf returns the protocol's error object for err.
func bodyOf(err error) errorBody {
	b := errorBody{Code: "INTERNAL", Message: err.Error(), Details: noDetails}
	if f, ok := errors.AsType[*failure](err); ok {
		if f.body != nil {
			b = *f.body
			// Omit the code from the message, because it has its own field.
			b.Message = strings.TrimSuffix(err.Error(), codeSuffix(b.Code))
			if len(b.Details) == 0 {
				b.Details = noDetails
			}
			return b
		}
		if f.code != "" {
			b.Code = f.code
		}
	} else if errors.Is(err, context.DeadlineExceeded) {
		b.Code = "TIMEOUT"
	} else if file := (*fs.PathError)(nil); errors.As(err, &file) {
		b.Code = fileCode(err)
	}
	b.Number, b.Retryable = codeProperties(b.Code)
	return b
}
