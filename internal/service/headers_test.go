package service

import (
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/protocol/document"
	"github.com/coordd/coordd/internal/service/handler"
	"github.com/coordd/coordd/internal/test/testenv"
)

// Headers are ASCII regardless of the text's length or the name's script; the body keeps the
// original name.
func TestErrorHeadersAreASCII(t *testing.T) {
	t.Parallel()
	b := newBench(t, Limits{}, Timing{})
	for _, name := range []string{"bücher", "目录/価格", strings.Repeat("é", 200)} {
		msg, err := b.Conn.Request(base+"lock.release."+name, []byte(`{"fence":"7"}`), testenv.Timeout)
		check(t, err)
		text := msg.Header.Get(coorddv1.ErrorHeader)
		if text == "" || document.ASCII(text) != text || len(text) > longestHeader {
			t.Errorf("%s: the header is %q", name, text)
		}
	}
	msg := &nats.Msg{Subject: subjects.ClientPrefix + "default.lock.get.x", Header: nats.Header{traceHeader: {"spür"}}}
	response, err := b.Conn.RequestMsg(msg, testenv.Timeout)
	check(t, err)
	if got := response.Header.Get(traceHeader); got != "" {
		t.Errorf("unexpected trace %q in the response", got)
	}
	if e := errorHeader(handler.Errorf("LOCKED", "%s", "the lock \"bücher\"\r\nis held"))[coorddv1.ErrorHeader][0]; e != `LOCKED: the lock "b?cher"  is held` {
		t.Errorf("%q", e)
	}
}
