package service

import (
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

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

// stale verbs are answered by any node and counted by none.
func (v *verb) stale() bool { return v == staleGet || v == staleList }

func setAge(m proto.Message, age time.Duration) {
	switch m := m.(type) {
	case *coorddv1.LockGetReply:
		m.Age = durationpb.New(age)
	case *coorddv1.LockListReply:
		m.Age = durationpb.New(age)
	}
}

// ofAName are the codes with which a sequence or a pool is refused for what it is. What else can be wrong with a request,
// its session for one, has nothing to do with the name.
var ofAName = map[string]bool{coorddv1.CodeSeqNotFound: true, coorddv1.CodeSeqConflict: true, coorddv1.CodeSeqBackward: true, coorddv1.CodeSeqExhausted: true,
	coorddv1.CodeRestored: true, coorddv1.CodeCountTooLarge: true, coorddv1.CodeBadRequest: true, coorddv1.CodeNotHeld: true, coorddv1.CodeQuota: true,
	coorddv1.CodePoolFull: true, coorddv1.CodeLimitMismatch: true, coorddv1.CodeLeaseLost: true, coorddv1.CodeNotFound: true}

// withName says which sequence or pool a refusal is about, in whose own words it has no name: "sequence is exhausted" becomes
// `sequence "orders" is exhausted`.
func withName(verb, name, code, text string) string {
	noun := ""
	switch {
	case name == "" || !ofAName[code]:
		return text
	case strings.HasPrefix(verb, "id."):
		noun = "sequence"
	case strings.HasPrefix(verb, "worker."):
		noun = "pool"
	default:
		return text
	}
	which := noun + " " + document.Quote(name)
	if text == "no such "+noun {
		return "there is no " + which
	}
	if rest, ok := strings.CutPrefix(strings.TrimPrefix(text, "the "), noun+" "); ok {
		return which + " " + rest
	}
	return which + ": " + text
}
