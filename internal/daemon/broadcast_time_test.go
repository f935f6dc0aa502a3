package daemon

import (
	"testing"
	"time"
)

func TestBroadcastTimesCoverRecentRounds(t *testing.T) {
	t.Parallel()
	b, start := new(broadcastTimes), time.Now()
	add := func(at time.Duration, rounds int, took time.Duration) {
		for range rounds {
			b.add(start.Add(at), took)
		}
	}
	want := func(at, want time.Duration) {
		t.Helper()
		if got, ok := b.p99(start.Add(at)); ok != (want > 0) || ok && (got-want).Abs() > want/50 {
			t.Errorf("after %v: got %v, %v; want %v", at, got, ok, want)
		}
	}
	add(0, broadcastSamples-1, 80*time.Millisecond)
	want(0, 0)
	add(broadcastWindow, 200, time.Millisecond)
	want(broadcastWindow, 80*time.Millisecond)
	want(2*broadcastWindow, time.Millisecond)
	want(5*broadcastWindow, 0)
}
