package service

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
)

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
	for range (8 << 20) / len(batch) { // the limit per namespace
		b.send(ignored, "batch", batch)
		b.queued("batch")
	}
	b.request("batch", batch).Coded(t, "BUSY")
	mixed, inbox := b.Inbox()
	b.send(inbox, "batch", fmt.Sprintf(
		`{%s,"commands":[{"verb":"lock.release","name":"held","seq":2,"body":{"fence":%q}},%s]}`, s, fence, acquires))
	b.request("batch", `{"lock.release`).Coded(t, "BAD_REQUEST") // like queued, for the same priority

	b.node.resume()
	var response object
	check(t, json.Unmarshal(b.Message(mixed).Data, &response))
	if results := response.List("results"); len(results) < 2 || results[0].Code() != "" || results[1].Code() != "BUSY" {
		t.Errorf("a mixed batch returned %v, want a release followed by BUSY", response)
	}
	testenv.Eventually(t, "all responses", func() bool { return b.inFlight() == 0 })
	b.request("batch", batch).List("results")[0].Coded(t, "")
}
