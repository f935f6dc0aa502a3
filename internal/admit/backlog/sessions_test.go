package backlog

import (
	"testing"
	"time"
)

// admitted returns how many of 100 simultaneous new sessions are admitted.
func admitted(a *SessionLimit, now time.Duration) (n int) {
	for range 100 {
		if a.AdmitSession(now) {
			n++
		}
	}
	return n
}

func TestSessionLimitShedsSessionsWhileRenewalsAreSlow(t *testing.T) {
	var a SessionLimit
	now := time.Minute
	expect := func(when string, want int) {
		t.Helper()
		if got := admitted(&a, now); got != want {
			t.Errorf("%s: admitted %d sessions, want %d", when, got, want)
		}
	}
	expect("at first", 100)
	a.Renewed(now, slowRenewals-1, true)
	expect("after a few slow renewals", 100)
	a.Renewed(now, 1, true)
	expect("after many slow renewals", 1)
	expect("at the same time", 0)
	now += overloadAdmitInterval
	expect("after the trickle interval", 1)
	a.Renewed(now, 1, false)
	expect("after a fast renewal", 100)

	a.Renewed(now, slowRenewals, true)
	now += overloadMemory
	expect("without recent renewals", 100)
	a.Renewed(now, 1, true)
	expect("after an isolated slow renewal", 100)

	a.Backlogged(now)
	a.Renewed(now, 1, false)
	expect("with a backlog", 1)
	now += ShedDelay
	expect("after the backlog", 100)
}

func TestSlowRenewalScalesWithElectionTimeout(t *testing.T) {
	const window = 100 * time.Millisecond
	if local, distant := SlowRenewal(window, 300*time.Millisecond), SlowRenewal(window, 2*time.Second); local != minSlowLatency || distant != 2*time.Second+window {
		t.Errorf("got %v and %v", local, distant)
	}
}
