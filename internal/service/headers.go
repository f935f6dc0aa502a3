package service

import (
	"strconv"
	"strings"

	"github.com/nats-io/nats.go"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/document"
)

// longestHeader bounds the text in a header; the body has all of it.
const longestHeader = 200

// ascii replaces what a header must not have. NATS's clients in other languages end a connection for such a byte, or go deaf.
func ascii(s string) string {
	return strings.Map(func(r rune) rune {
		if r < ' ' || r > '~' {
			return '?'
		}
		return r
	}, s)
}

// errorHeader makes the headers that NATS's own tools look for. The body has the text as it is.
func errorHeader(e *coorddv1.Error) nats.Header {
	text := ascii(e.Code + ": " + document.SingleLine(e.Message))
	if len(text) > longestHeader {
		text = text[:longestHeader]
	}
	return nats.Header{coorddv1.ErrorHeader: {text}, coorddv1.ErrorCodeHeader: {strconv.Itoa(int(e.Number))}}
}

// traceHeader is the W3C trace context as NATS writes it. NATS headers are case-sensitive, and OpenTelemetry's
// HTTP carrier writes the other one.
const (
	traceHeader     = "traceparent"
	traceHeaderHTTP = "Traceparent"
	// longestTrace keeps a header from costing more than its request.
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
	if len(t) > longestTrace || ascii(t) != t {
		return ""
	}
	return t
}
