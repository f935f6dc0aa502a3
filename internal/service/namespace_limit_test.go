package service

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/test/testenv"
)

func TestNamespaceRateExemptsUpkeep(t *testing.T) {
	t.Parallel()
	b := newBench(t, Limits{RequestsPerSecond: 1e-9}, Timing{KeepaliveWindow: time.Millisecond})
	_, s := b.Session()
	// The rate limit never rejects a later step of an HTTP request.
	response, err := b.Conn.RequestMsg(&nats.Msg{Subject: base + "batch", Header: nats.Header{verb.ThrottledHeader: {verb.ThrottledStep}},
		Data: []byte(`{` + s + `,"commands":[
		{"verb":"lock.acquire","name":"a","seq":1}, {"verb":"lock.acquire","name":"b","seq":2}]}`)}, testenv.Timeout)
	check(t, err)
	var granted object
	check(t, json.Unmarshal(response.Data, &granted))
	held := granted.List("results")

	b.request("lock.acquire.c", `{`+s+`,"seq":3}`).Coded(t, "BUSY")
	b.request("batch", `{`+s+`,"commands":[{"verb":"lock.acquire","name":"c","seq":3}]}`).Coded(t, "BUSY")
	b.request("lock.get.a", `{}`).Coded(t, "BUSY")
	b.request("stale.lock.get.a", `{}`).Coded(t, "BUSY")
	b.request("quota.get", `{}`).Coded(t, "")
	b.request("session.keepalive", `{`+s+`}`).Coded(t, "")
	b.request("lock.release.a", fmt.Sprintf(`{%s,"seq":4,"fence":%q}`, s, held[0]["fence"])).Coded(t, "")

	mixed := fmt.Sprintf(`{%s,"commands":[{"verb":"lock.acquire","name":"c","seq":3}, {"verb":"session.keepalive"},
		{"verb":"lock.get","name":"b"}, {"verb":"lock.release","name":"b","seq":5,"body":{"fence":%q}}]}`,
		s, held[1]["fence"])
	var codes []string
	for _, result := range b.request("batch", mixed).List("results") {
		codes = append(codes, result.Code())
	}
	if want := []string{"BUSY", "", "BUSY", ""}; !slices.Equal(codes, want) {
		t.Errorf("a mixed batch returned the codes %q, want %q", codes, want)
	}
	if holds := b.request("session.keepalive", `{`+s+`}`).List("holds"); len(holds) != 0 {
		t.Errorf("session.keepalive returned the holds %v, want none", holds)
	}
}
