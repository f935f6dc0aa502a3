package loglimit

import (
	"strconv"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

func at(second int) time.Time { return time.Unix(int64(second), 0) }

func TestAllowLimitsEachKeyInItsOwnWindow(t *testing.T) {
	t.Parallel()
	l := Limiter{Window: time.Minute, Lines: 2}
	for i, step := range []struct {
		second int
		key    []string
		want   bool
	}{
		{0, nil, true},
		{0, nil, true},
		{0, nil, false},
		{50, []string{"a", "b"}, true},
		{50, []string{"a", "b"}, true},
		{50, []string{"ab", ""}, true},
		{50, []string{"b", "a"}, true},
		{59, nil, false},
		{60, nil, true},
		{109, []string{"a", "b"}, false},
		{110, []string{"a", "b"}, true},
	} {
		if got := l.Allow(at(step.second), step.key...); got != step.want {
			t.Errorf("step %d: Allow(%d s, %q) returned %t, want %t", i, step.second, step.key, got, step.want)
		}
	}
}

func TestExcessKeysTakeTurns(t *testing.T) {
	t.Parallel()
	l := Limiter{Window: time.Second, Keys: 2}
	got := make([]string, 5)
	for second := range got {
		for _, key := range "aabbccddee" {
			if l.Allow(at(second), string(key)) {
				got[second] += string(key)
			}
		}
	}
	if diff := cmp.Diff([]string{"ab", "cd", "e", "ab", "cd"}, got); diff != "" {
		t.Errorf("Allow accepted other keys in each window (-want +got):\n%s", diff)
	}
}

func TestFloodOfNewKeysKeepsTableBounded(t *testing.T) {
	t.Parallel()
	l := Limiter{Window: time.Second}
	const windows = 3 * maxWaiting / defaultKeys
	lines := 0
	for i := range windows * 100 {
		if l.Allow(at(i/100), strconv.Itoa(i)) {
			lines++
		}
		if got, limit := len(l.logged), maxWaiting+defaultKeys; got > limit {
			t.Fatalf("the table has %d keys after %d calls of Allow, want at most %d", got, i+1, limit)
		}
	}
	if want := windows * defaultKeys; lines != want {
		t.Errorf("Allow accepted %d lines, want %d", lines, want)
	}
}

func TestAppendSuppressedReportsEachLineOnce(t *testing.T) {
	t.Parallel()
	l := Limiter{Window: time.Second, Keys: 1}
	for _, key := range []string{"a", "a", "b"} {
		l.Allow(at(0), key)
	}
	for _, want := range [][]any{{"k", "v", "suppressed_before", 2}, {"k", "v"}} {
		if diff := cmp.Diff(want, l.AppendSuppressed("k", "v")); diff != "" {
			t.Errorf("AppendSuppressed returned other arguments (-want +got):\n%s", diff)
		}
	}
}

func TestResetForgetsLinesAndKeepsLimits(t *testing.T) {
	t.Parallel()
	l := Limiter{Window: time.Second, Lines: 2, Keys: 1}
	for round := range 2 {
		got := []bool{l.Allow(at(0)), l.Allow(at(0)), l.Allow(at(0)), l.Allow(at(0), "other")}
		if diff := cmp.Diff([]bool{true, true, false, false}, got); diff != "" {
			t.Errorf("Allow returned other results after %d resets (-want +got):\n%s", round, diff)
		}
		l.Reset()
	}
}

func TestSuppressedLineDoesNotAllocate(t *testing.T) {
	l := Limiter{Window: time.Second}
	name := []byte("namespace")
	if got := testing.AllocsPerRun(100, func() { l.Allow(at(0), string(name), "cause") }); got != 0 {
		t.Errorf("Allow made %v allocations, want 0", got)
	}
}
