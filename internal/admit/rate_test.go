package admit

import (
	"fmt"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/protocol/verb"
)

type rateLimiter struct{ *Controller }

func newRateLimiter(perSecond float64) rateLimiter {
	return rateLimiter{newController(Config{NamespaceRate: perSecond})}
}

// charge returns the pause of a rejected request, or 0.
func (l rateLimiter) charge(ns string, cost int, throttled string, now time.Time) time.Duration {
	ticket := &Ticket{Verb: verb.Batch, Tenant: ns, Cost: cost, Throttled: throttled, Arrived: now}
	defer l.Release(ticket)
	if rejection := l.Admit(ticket, keepNothing); rejection != nil {
		return rejection.Err.GetDetails().GetExpiresIn().AsDuration()
	}
	return 0
}

func TestClientRateLimit(t *testing.T) {
	t.Parallel()
	c, now := newController(Config{ClientRate: 10}), time.Now()
	for _, step := range []struct {
		inbox      string
		cost, want int
	}{{"_INBOX.a.1", 1, 10}, {"_INBOX.a.1", 0, 50}, {"_INBOX.b.1", 100, 10}} {
		admitted := 0
		for range 50 {
			ticket := &Ticket{Verb: verb.Batch, Inbox: step.inbox, Cost: step.cost, Arrived: now}
			rejection := c.Admit(ticket, keepNothing)
			c.Release(ticket)
			if rejection == nil {
				admitted++
			} else if d := rejection.Err.GetDetails(); d.GetReason() != verb.ReasonRateLimit || d.GetExpiresIn() == nil {
				t.Fatalf("Admit returned %v, want the reason %s and a pause", rejection.Err, verb.ReasonRateLimit)
			}
		}
		if admitted != step.want {
			t.Errorf("Admit admitted %d requests of %s with cost %d, want %d", admitted, step.inbox, step.cost, step.want)
		}
	}
}

func TestNamespaceRateAdmitsLargeBatchAsDebt(t *testing.T) {
	t.Parallel()
	l := newRateLimiter(10)
	for _, step := range []struct {
		second int64
		cost   int
		want   bool
	}{{0, 100, true}, {0, 1, false}, {9, 1, false}, {10, 1, true}} {
		if got := l.charge("a", step.cost, "", time.Unix(step.second, 0)) == 0; got != step.want {
			t.Errorf("charge(cost %d) after %d s admitted: %v, want %v", step.cost, step.second, got, step.want)
		}
	}
}

func TestNamespaceRateAdmitsNewNamespaceWhenTableIsFull(t *testing.T) {
	t.Parallel()
	l := newRateLimiter(1)
	for i := range maxBuckets + 10 {
		if l.charge(fmt.Sprint("ns", i), 1000, "", time.Unix(0, 0)) != 0 {
			t.Fatalf("charge rejected the first request of namespace %d, want admission", i)
		}
	}
	if len(l.rates.buckets) > maxBuckets {
		t.Errorf("the limiter has %d buckets, want at most %d", len(l.rates.buckets), maxBuckets)
	}
}

func TestNamespaceRateAdmitsEachRetryAtItsTurn(t *testing.T) {
	t.Parallel()
	const rate = 10
	l := newRateLimiter(rate)
	start := time.Unix(0, 0)
	l.charge("a", rate, "", start)
	var turns []time.Duration
	for range 3 * rate {
		turns = append(turns, l.charge("a", 1, "", start))
	}
	for i, turn := range turns {
		if want := time.Duration(i+1) * time.Second / rate; turn.Round(time.Millisecond) != want {
			t.Fatalf("rejection %d has the pause %v, want %v", i, turn, want)
		}
		l.charge("a", 1, "", start.Add(turn)) // a new request arrives first
		if pause := l.charge("a", 1, verb.ThrottledRetry, start.Add(turn)); pause != 0 {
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
		switch pause := l.charge("a", 1, verb.ThrottledRetry, time.UnixMilli(int64(ms))); {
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

func TestRateLimit(t *testing.T) {
	t.Parallel()
	l := newRateLimiter(2)
	now := time.Unix(0, 0)
	ok := func(ns string) bool { return l.charge(ns, 1, "", now) == 0 }
	for i, want := range []bool{true, true, false} {
		if ok("a") != want {
			t.Errorf("request %d: a burst of one second's worth is allowed", i)
		}
	}
	if !ok("b") {
		t.Error("one namespace consumed another's tokens")
	}
	now = now.Add(500 * time.Millisecond)
	for i, want := range []bool{true, false} {
		if ok("a") != want {
			t.Errorf("request %d after half a second", i)
		}
	}
	now = now.Add(time.Hour)
	for i := range maxBuckets + 10 {
		if !ok(fmt.Sprint("ns", i)) {
			now = now.Add(time.Hour) // all buckets refill and can be evicted
			if !ok(fmt.Sprint("ns", i)) {
				t.Fatalf("no room at %d", i)
			}
		}
	}
	if len(l.rates.buckets) > maxBuckets {
		t.Errorf("%d namespaces are remembered", len(l.rates.buckets))
	}
}
