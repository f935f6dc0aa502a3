package service

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

func TestNamespaceRateAdmitsLargeBatchAsDebt(t *testing.T) {
	t.Parallel()
	l := newRateLimiter(10)
	for _, step := range []struct {
		second int64
		cost   int
		want   bool
	}{{0, 100, true}, {0, 1, false}, {9, 1, false}, {10, 1, true}} {
		if got := l.allowAt("a", step.cost, time.Unix(step.second, 0)); got != step.want {
			t.Errorf("allowAt(cost %d) after %d s returned %v, want %v", step.cost, step.second, got, step.want)
		}
	}
}

func TestNamespaceRateAdmitsNewNamespaceWhenTableIsFull(t *testing.T) {
	t.Parallel()
	l := newRateLimiter(1)
	for i := range maxBuckets + 10 {
		if !l.allowAt(fmt.Sprint("ns", i), 1000, time.Unix(0, 0)) {
			t.Fatalf("allowAt rejected the first request of namespace %d, want admission", i)
		}
	}
	if len(l.buckets) > maxBuckets {
		t.Errorf("the limiter has %d buckets, want at most %d", len(l.buckets), maxBuckets)
	}
}

func TestNamespaceRateExemptsUpkeep(t *testing.T) {
	t.Parallel()
	b := newBench(t, Limits{RequestsPerSecond: 1e-9}, Timing{KeepaliveWindow: time.Millisecond})
	_, s := b.Session()
	b.s.rate.mu.Lock()
	b.s.rate.buckets["default"].tokens = 2
	b.s.rate.mu.Unlock()
	held := b.request("batch", `{`+s+`,"commands":[
		{"verb":"lock.acquire","name":"a","seq":1}, {"verb":"lock.acquire","name":"b","seq":2}]}`).List("results")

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
