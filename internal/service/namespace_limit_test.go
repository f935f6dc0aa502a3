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
		if got := l.charge("a", step.cost, newRequest, time.Unix(step.second, 0)) == 0; got != step.want {
			t.Errorf("charge(cost %d) after %d s admitted: %v, want %v", step.cost, step.second, got, step.want)
		}
	}
}

func TestNamespaceRateAdmitsNewNamespaceWhenTableIsFull(t *testing.T) {
	t.Parallel()
	l := newRateLimiter(1)
	for i := range maxBuckets + 10 {
		if l.charge(fmt.Sprint("ns", i), 1000, newRequest, time.Unix(0, 0)) != 0 {
			t.Fatalf("charge rejected the first request of namespace %d, want admission", i)
		}
	}
	if len(l.buckets) > maxBuckets {
		t.Errorf("the limiter has %d buckets, want at most %d", len(l.buckets), maxBuckets)
	}
}

func TestNamespaceRateAdmitsEachRetryAtItsTurn(t *testing.T) {
	t.Parallel()
	const rate = 10
	l := newRateLimiter(rate)
	start := time.Unix(0, 0)
	l.charge("a", rate, newRequest, start)
	var turns []time.Duration
	for range 3 * rate {
		turns = append(turns, l.charge("a", 1, newRequest, start))
	}
	for i, turn := range turns {
		if want := time.Duration(i+1) * time.Second / rate; turn.Round(time.Millisecond) != want {
			t.Fatalf("rejection %d has the pause %v, want %v", i, turn, want)
		}
		l.charge("a", 1, newRequest, start.Add(turn)) // a new request arrives first
		if pause := l.charge("a", 1, pausedRequest, start.Add(turn)); pause != 0 {
			t.Fatalf("retry %d got the pause %v at its turn, want admission", i, pause)
		}
	}
}

func TestNamespaceRateHoldsIfEveryRequestClaimsPriority(t *testing.T) {
	t.Parallel()
	const rate, seconds = 10, 60
	l := newRateLimiter(rate)
	admitted := 0
	for ms := range seconds * 1000 {
		switch pause := l.charge("a", 1, pausedRequest, time.UnixMilli(int64(ms))); {
		case pause == 0:
			admitted++
		case pause > turnHorizon+time.Second:
			t.Fatalf("charge returned the pause %v, want about %v at most", pause, turnHorizon)
		}
	}
	if limit := rate * (seconds + 2); admitted > limit {
		t.Errorf("charge admitted %d requests in %d s, want at most %d", admitted, seconds, limit)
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
