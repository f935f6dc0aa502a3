package session

import (
	"testing"
	"time"
)

// attempts returns the number of attempts that fit in an outage.
func attempts(outage time.Duration, backoff func() time.Duration) (n int) {
	for now := time.Duration(0); now < outage; now += backoff() {
		n++
	}
	return n
}

func TestRetryIsFastDuringFailover(t *testing.T) {
	r := NewRetry(0)
	for now := time.Duration(0); now < 300*time.Millisecond; {
		backoff := r.NoLeader(0)
		if backoff > 20*time.Millisecond {
			t.Fatalf("the backoff after %v is %v, want at most 20ms", now, backoff)
		}
		now += backoff
	}
	if backoff := r.NoLeader(0); backoff != LongestBackoff {
		t.Fatalf("the backoff after the failover time is %v, want %v", backoff, LongestBackoff)
	}
}

func TestRetryAddsNoLoadInLongOutage(t *testing.T) {
	for _, outage := range []time.Duration{3 * time.Second, time.Minute} {
		a, b := NewRetry(0), NewRetry(0)
		got := attempts(outage, func() time.Duration { return a.NoLeader(0) })
		if limit := attempts(outage, b.Rejected); got > limit {
			t.Errorf("%d attempts in %v, want at most %d", got, outage, limit)
		}
	}
}

func TestRetryIsNotFastAtBusyNode(t *testing.T) {
	a, b := NewRetry(0), NewRetry(0)
	for i := range 100 {
		if got, least := a.NoLeader(15*time.Millisecond), b.Rejected(); got < least {
			t.Fatalf("backoff %d is %v, want at least %v", i, got, least)
		}
	}
}
