package main

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// minHandOverWait is the minimum time that the next holder has waited when the lock is released, so
// that its acquire request has completed.
const minHandOverWait = 10 * time.Millisecond

// handOver measures the time from the start of the holder's release until the waiter's acquire
// returns. The holder keeps the lock until a waiter has been queued for a while, so two clients
// measure only the handover. With more clients, previous holders rejoin the queue concurrently.
func handOver(name string, dur time.Duration, violations *atomic.Int64) timed {
	var (
		mu       sync.Mutex
		waiting  = map[int]time.Time{} // start of the wait, per client
		released time.Time             // zero before the first release
		until    time.Time
		last     uint64
		holders  int
	)
	hasSettledWaiter := func() bool {
		mu.Lock()
		defer mu.Unlock()
		now := time.Now()
		if !until.IsZero() && now.After(until) {
			return true // no further waiter may arrive
		}
		for _, since := range waiting {
			if now.Sub(since) >= minHandOverWait {
				return true
			}
		}
		return false
	}
	return func(ctx context.Context, c Client, id, i int) (time.Duration, error) {
		mu.Lock()
		waiting[id] = time.Now()
		if i >= 0 && until.IsZero() {
			until = time.Now().Add(dur)
		}
		mu.Unlock()
		tok, err := c.Acquire(ctx, name)
		acquiredAt := time.Now()
		mu.Lock()
		waited := acquiredAt.Sub(waiting[id])
		delete(waiting, id)
		if err != nil {
			mu.Unlock()
			return 0, err
		}
		latency := time.Duration(-1)
		if i >= 0 && !released.IsZero() && waited >= minHandOverWait {
			latency = acquiredAt.Sub(released)
		}
		holders++
		if holders != 1 || tok <= last {
			violations.Add(1)
		}
		last = tok
		mu.Unlock()
		for i >= 0 && !hasSettledWaiter() {
			select {
			case <-time.After(time.Millisecond):
			case <-ctx.Done():
				return 0, ctx.Err()
			}
		}
		mu.Lock()
		holders--
		released = time.Now()
		mu.Unlock()
		return latency, c.Release(ctx, name, tok)
	}
}
