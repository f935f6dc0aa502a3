package gateway

import (
	"fmt"
	"net/netip"
	"testing"
	"time"
)

// A guesser that uses every attempt of every minute gains only the first minute's allowance.
func TestLoginLimitKeepsTheSustainedRate(t *testing.T) {
	t.Parallel()
	const minutes = 60
	for namespaces, extra := range map[int]int{0: 0, 1: maxNamespaceFailures, 100: maxHolderFailures} {
		l, from, start, guesses := make(loginLimit), netip.MustParseAddr("192.0.2.1"), time.Unix(0, 0), 0
		guess := func(h *holder, now time.Time) {
			guesses++
			l.add(from, loginKey{byte(guesses), byte(guesses >> 8)}, h, now)
		}
		for now := start; now.Sub(start) < minutes*time.Minute; now = now.Add(time.Second) {
			for !l.of(from, now).blocked() {
				guess(nil, now)
			}
			for ns := range namespaces {
				if h := (&holder{fmt.Sprint(ns), uint64(guesses)}); l.of(from, now).allowsHolder(h) {
					guess(h, now)
				}
			}
		}
		if want := minutes*maxFailures + extra; guesses > want || guesses < want-maxFailures {
			t.Errorf("with sessions in %d namespaces: %d guesses in %d minutes, want up to %d", namespaces, guesses, minutes, want)
		}
		if n := l.of(from, start.Add((minutes+3)*time.Minute)).total(); n != 0 {
			t.Errorf("%d failures never expire", n)
		}
	}
}

func TestLoginLimitCountsARepeatedLoginOnce(t *testing.T) {
	t.Parallel()
	l, from, now := make(loginLimit), netip.MustParseAddr("192.0.2.1"), time.Unix(0, 0)
	for range 2 * maxFailures {
		l.add(from, loginKey{1}, nil, now)
	}
	f := l.of(from, now)
	if f.total() != 1 || !f.hasCachedRejection(loginKey{1}, now) || f.hasCachedRejection(loginKey{2}, now) {
		t.Errorf("after one login failed repeatedly: %+v", f)
	}
	if f.hasCachedRejection(loginKey{1}, now.Add(rejectionTTL)) {
		t.Error("NATS never checks the login again")
	}
}
