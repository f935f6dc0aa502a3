package policy

import (
	"testing"
	"time"
)

// pacedBatcher returns a batcher with nothing in flight, whose last entry left at time 0. Its entries
// had the given sizes, and its commits took a millisecond at first and then the usual time.
func pacedBatcher(t *testing.T, usual time.Duration, sizes ...int) *Batcher[one] {
	t.Helper()
	b := new(Batcher[one])
	for _, size := range sizes {
		b.Put(one{commands: size}, false)
		if calls, _ := b.Next(0, entryDelay); calls == nil {
			t.Fatalf("Next held back an entry of %d commands before any commit, want the entry", size)
		}
		b.Finished()
	}
	b.Committed(time.Millisecond)
	for range 30 {
		b.Committed(usual)
	}
	return b
}

func TestPaceDelaysOnlySmallEntriesWhileCommitsQueue(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		usual       time.Duration
		sizes       []int
		waiting     int
		least, most time.Duration
	}{
		"commits are as fast as they can be": {ms, []int{64, 10}, 1, 0, 0},
		"commits queue briefly":              {ms * 3 / 2, []int{64, 10}, 1, ms, 2 * ms},
		"commits queue for long":             {time.Second, []int{64, 10}, 1, entryDelay.Delay, entryDelay.Delay},
		"half of the clients wait":           {time.Second, []int{16, 10}, 8, 0, 0},
		"the entry is large":                 {time.Second, []int{512, 10}, 32, 0, 0},
		"few clients remain":                 {time.Second, []int{64, 3}, 1, 0, 0},
	} {
		b := pacedBatcher(t, c.usual, c.sizes...)
		b.Put(one{commands: c.waiting}, false)
		calls, wait := b.Next(0, entryDelay)
		if wait < c.least || wait > c.most {
			t.Errorf("%s: Next delays the entry by %v, want %v to %v", name, wait, c.least, c.most)
		}
		if calls == nil {
			calls, _ = b.Next(wait, entryDelay)
		}
		if len(calls) != 1 {
			t.Errorf("%s: Next returned %d calls after the delay, want 1", name, len(calls))
		}
	}
}

func TestPaceDoesNotDelayKeepalives(t *testing.T) {
	t.Parallel()
	b := pacedBatcher(t, time.Second, 64, 10)
	b.Put(one{commands: 1}, true)
	if calls, wait := b.Next(0, entryDelay); calls == nil {
		t.Errorf("Next delays a keepalive by %v, want no delay", wait)
	}
}

// A slower disk or a longer route is not a queue.
func TestPaceAdaptsToSlowerCommits(t *testing.T) {
	t.Parallel()
	b := pacedBatcher(t, 10*time.Millisecond, 64, 10)
	for range 1000 {
		b.Committed(10 * time.Millisecond)
	}
	b.Put(one{commands: 1}, false)
	if calls, wait := b.Next(0, entryDelay); calls == nil {
		t.Errorf("Next delays an entry by %v after 1,000 equal commits, want no delay", wait)
	}
}
