package gateway

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/document"
	"github.com/coordd/coordd/internal/protocol/retry"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/pkg/client"
)

// Metric labels for outcomes without an error code: success, and a caller that disconnected before
// the response.
const (
	codeOK       = "OK"
	codeCanceled = "CANCELED"
)

// rejection is an API error that the gateway itself generates.
type rejection struct {
	reason     *coorddv1.Error
	status     int    // 0: derived from the code
	allow      string // Allow header of a 405 response
	retryAfter int    // Retry-After in seconds; 0 means 1
	delayed    bool   // see admit.Limit
}

// Error implements error.
func (r *rejection) Error() string { return r.reason.GetMessage() }

func reject(code, format string, args ...any) *rejection {
	return &rejection{reason: coorddv1.NewError(code, fmt.Sprintf(format, args...))}
}

func badRequest(format string, args ...any) *rejection {
	return reject(coorddv1.CodeBadRequest, format, args...)
}

// errDenied reports an action that NATS has denied, in the same words as the Go client.
func errDenied(action, subject string) *rejection {
	return reject(coorddv1.CodeDenied, "%s", verb.Denial(action, subject, nil))
}

// asError wraps an API error as a Go error. It returns nil for nil.
func asError(e *coorddv1.Error) error {
	if e == nil {
		return nil
	}
	return &rejection{reason: e}
}

// errorOf converts any error to an API error.
func errorOf(err error) *coorddv1.Error {
	var clientErr *client.Error
	fromClient := errors.As(err, &clientErr)
	// The client wraps the last failure in an unknown-outcome error. That failure may be
	// errStopping or the rejection of a single attempt, so it does not describe the request as a
	// whole.
	if errors.Is(err, client.ErrOutcomeUnknown) && (!fromClient || clientErr.Code != coorddv1.CodeOutcomeUnknown) {
		return coorddv1.NewError(coorddv1.CodeTimeout, err.Error())
	}
	if own, ok := errors.AsType[*rejection](err); ok {
		return own.reason
	}
	if fromClient {
		e := &coorddv1.Error{
			Code:      clientErr.Code,
			Number:    int32(clientErr.Number),
			Message:   clientErr.Message,
			Retryable: clientErr.Retryable,
			Leader:    clientErr.Leader,
			Details:   clientErr.Details,
		}
		if e.Details == nil {
			e.Details = &coorddv1.ErrorDetails{ExpiresIn: &durationpb.Duration{}}
		}
		return e
	}
	for _, known := range []struct {
		err  error
		code string
	}{
		{client.ErrNoLeader, coorddv1.CodeNotLeader},
		{client.ErrTimeout, coorddv1.CodeTimeout},
		{client.ErrDenied, coorddv1.CodeDenied},
		{client.ErrClosed, coorddv1.CodeNotLeader},
		{context.Canceled, coorddv1.CodeTimeout},
		{context.DeadlineExceeded, coorddv1.CodeTimeout},
	} {
		if errors.Is(err, known.err) {
			return coorddv1.NewError(known.code, err.Error())
		}
	}
	return coorddv1.NewError(coorddv1.CodeInternal, err.Error())
}

// rewordForHTTP rewrites an error message in terms of the HTTP request. The service does not know
// about idempotency keys, and uses different names for some parameters.
func (c *call) rewordForHTTP(err error) error {
	if err == nil {
		return nil
	}
	e := errorOf(err)
	message := e.GetMessage()
	for field, name := range c.route.renamed {
		message = strings.ReplaceAll(message, field, name)
	}
	if e.GetCode() == coorddv1.CodeDenied {
		message = c.rewordDenial(message)
	}
	if e.GetCode() == coorddv1.CodeRequestReused && c.r.Header.Get(keyHeader) != "" && c.params["session"] == nil {
		message = "this " + keyHeader + " was already used for a different request"
	}
	if message == e.GetMessage() {
		return err
	}
	e = proto.CloneOf(e)
	e.Message = message
	return &rejection{reason: e}
}

// rewordDenial names the HTTP parameter instead of the Go option, and lists the user's namespaces.
func (c *call) rewordDenial(message string) string {
	access, _ := c.readAccess() // empty if unknown
	// "*" also stands for the reads of an admin, which were not denied.
	permitted := slices.DeleteFunc(slices.Clone(access.Namespaces), func(ns string) bool { return ns == "*" })
	return strings.Replace(message, verb.NamespaceHint(c.ns, verb.SetNamespace, nil),
		verb.NamespaceHint(c.ns, "set the "+namespaceParam+" parameter", permitted), 1)
}

// codeOf returns the API error code of err, or "" for nil.
func codeOf(err error) string {
	if err == nil {
		return ""
	}
	return errorOf(err).GetCode()
}

// transient reports whether a retry of the same request may succeed or reveal the outcome.
func transient(err error) bool {
	if err == nil || errors.Is(err, client.ErrClosed) {
		return false
	}
	return retry.ClassOfResponse(errorOf(err)).Temporary()
}

// statusOf returns the HTTP status for an error. The status equals the error number, except for
// numbers that HTTP clients would misinterpret.
func statusOf(e *coorddv1.Error) int {
	switch {
	case e.GetNumber() == http.StatusRequestTimeout: // some clients automatically retry a 408
		return http.StatusConflict
	case e.GetCode() == coorddv1.CodeNotLeader: // 421 means something else in HTTP
		return http.StatusServiceUnavailable
	}
	return int(e.GetNumber())
}

// writeError writes an error response.
func writeError(w http.ResponseWriter, err error) {
	e := errorOf(err)
	status := statusOf(e)
	var own *rejection
	if errors.As(err, &own) && own.reason == e {
		if own.status != 0 {
			status = own.status
		}
		if own.allow != "" {
			w.Header().Set("Allow", own.allow)
		}
	}
	adviseRetry(w, e, err)
	body, err := document.From(&coorddv1.ErrorReply{Error: e})
	if err != nil {
		http.Error(w, e.GetMessage(), status)
		return
	}
	writeJSON(w, status, body)
}

// jsonContentType is shared by all responses, like the values of safeHeaders.
var jsonContentType = []string{"application/json"}

// shortLengths holds the Content-Length values of short responses, which are shared too.
var shortLengths = sync.OnceValue(func() []string {
	all := make([]string, 512)
	for n := range all {
		all[n] = strconv.Itoa(n)
	}
	return all
})

func contentLength(n int) []string {
	if short := shortLengths(); n < len(short) {
		return short[n : n+1 : n+1]
	}
	return []string{strconv.Itoa(n)}
}

// writeJSON appends to body, because an operation takes its response in one write.
func writeJSON(w http.ResponseWriter, status int, body []byte) {
	w.Header()["Content-Type"] = jsonContentType
	w.Header()["Content-Length"] = contentLength(len(body) + 1)
	w.WriteHeader(status)
	_, _ = w.Write(append(body, '\n')) // fails only if the caller disconnected
}
