package service

import (
	"strconv"

	"github.com/nats-io/nats.go"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/document"
)

// longestHeader limits the error text in a header. The body has the full text.
const longestHeader = 200

// errorHeader builds the error headers that NATS tools recognize. The body has the unmodified text.
func errorHeader(e *coorddv1.Error) nats.Header {
	text := document.ASCII(e.Code + ": " + document.SingleLine(e.Message))
	if len(text) > longestHeader {
		text = text[:longestHeader]
	}
	return nats.Header{coorddv1.ErrorHeader: {text}, coorddv1.ErrorCodeHeader: {strconv.Itoa(int(e.Number))}}
}

// Header names for the W3C trace context. NATS headers are case-sensitive: NATS uses the first
// spelling, and OpenTelemetry's HTTP carrier uses the second.
const (
	traceHeader     = "traceparent"
	traceHeaderHTTP = "Traceparent"
	// longestTrace limits the trace header size so that the header does not cost more than the
	// request itself.
	longestTrace = 256
)

func traceOf(msg *nats.Msg) string {
	if msg.Header == nil {
		return ""
	}
	t := msg.Header.Get(traceHeader)
	if t == "" {
		t = msg.Header.Get(traceHeaderHTTP)
	}
	if len(t) > longestTrace || document.ASCII(t) != t {
		return ""
	}
	return t
}
