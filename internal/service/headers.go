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
