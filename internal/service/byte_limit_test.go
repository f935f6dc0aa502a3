package service

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/service/handler"
	"github.com/coordd/coordd/internal/test/testenv"
)

func TestByteLimitAcrossNamespaces(t *testing.T) {
	t.Parallel()
	var l byteLimiter
	var calls []*call
	for _, step := range []struct {
		namespace   string
		size, extra int
		want        bool
	}{
		{"a", namespaceBytesInFlight, 0, true},
		{"a", 1024, 0, false},
		{"a", smallRequestBytes, 0, true},
		{"a", 1024, 1024, true},
		{"a", 1024, 1024, false},
		{"b", 1024, 0, true},
		{"b", 1024, 0, true},
		{"c", totalBytesInFlight, 0, true},
		{"b", 1024, 0, true}, // within its share
		{"c", 1024, 0, false},
		{"d", 1024, 0, true},
	} {
		c := &call{Request: handler.Request{Namespace: step.namespace}}
		calls = append(calls, c)
		if got := l.acquire(c, step.size, step.extra); got != step.want {
			t.Errorf("acquire %d (%+v) returned %v, want %v", len(calls), step, got, step.want)
		}
	}
	for _, c := range calls {
		l.release(c)
	}
	if l.pool.Total() != 0 {
		t.Errorf("release left %d bytes, want none", l.pool.Total())
	}
}

func TestStalledLeaderBoundsResentBatches(t *testing.T) {
	t.Parallel()
	b := newBench(t, Limits{}, Timing{KeepaliveWindow: time.Millisecond})
	_, s := b.Session()
	fence := b.request("lock.acquire.held", `{`+s+`,"seq":1}`)["fence"]
	s += `,"ack":1` // keeps the responses for the resends
	var commands []string
	for i := range 63 { // so few batches fill the limit that none is shed by its age
		commands = append(commands, fmt.Sprintf(`{"verb":"lock.acquire","name":"l%d","seq":%d,"body":{"metadata":{"k":%q}}}`,
			i, i+3, strings.Repeat("x", 4000)))
	}
	acquires := strings.Join(commands, ",")
	batch := fmt.Sprintf(`{%s,"commands":[%s]}`, s, acquires)

	b.node.held.Store(true)
	_, ignored := b.Inbox()
	for range namespaceBytesInFlight / len(batch) {
		b.send(ignored, "batch", batch)
		b.queued("batch")
	}
	b.request("batch", batch).Coded(t, "BUSY")
	mixed, inbox := b.Inbox()
	b.send(inbox, "batch", fmt.Sprintf(
		`{%s,"commands":[{"verb":"lock.release","name":"held","seq":2,"body":{"fence":%q}},%s]}`, s, fence, acquires))
	b.queued("batch")

	b.node.resume()
	var response object
	check(t, json.Unmarshal(b.Message(mixed).Data, &response))
	if results := response.List("results"); len(results) < 2 || results[0].Code() != "" || results[1].Code() != "BUSY" {
		t.Errorf("a mixed batch returned %v, want a release followed by BUSY", response)
	}
	testenv.Eventually(t, "all responses", func() bool { return b.s.responder.outstanding.total() == 0 })
	b.request("batch", batch).List("results")[0].Coded(t, "")
}
