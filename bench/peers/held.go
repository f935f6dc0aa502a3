package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"
)

const (
	locksPerSession = 2000
	// fillingSessions acquire their locks at the same time, each with fillersPerSession goroutines.
	fillingSessions, fillersPerSession = 8, 50
)

// heldLock is a lock, and the handle that acquired it.
type heldLock struct {
	name   string
	holder holder
}

// measureHeld reports the cost of c.Count locks whose holders only renew their sessions: the CPU
// use over w.Hold, the memory after it, and then the latency of one busy client. The holders end
// with the worker process.
func (w *worker) measureHeld(ctx context.Context, c cell) (Result, error) {
	began := time.Now()
	locks, err := w.fill(ctx, c.Count)
	if err != nil {
		return Result{}, err
	}
	filled := time.Since(began)
	time.Sleep(w.Rest)
	idle, leader, err := w.measureIdleCost(ctx)
	if err != nil {
		return Result{}, err
	}
	var memory Result
	if err := w.readMemory(leader, &memory); err != nil {
		return Result{}, err
	}
	r, err := w.measureRate(ctx, cell{Workload: "lock", Count: 1}, w.Duration)
	if err != nil {
		return r, err
	}
	r.ConnectSecs = filled.Seconds()
	r.setIdleCost(idle)
	r.LeaderKiB = memory.LeaderKiB
	r.LeaderPeakKiB = memory.LeaderPeakKiB
	r.FollowerKiB = memory.FollowerKiB
	for _, l := range locks {
		if !l.holder.holds(l.name) {
			r.Lost++
		}
	}
	return r, nil
}

// fill acquires count locks through the leader. The sessions open at even intervals over one
// renewal period, as independent programs would, so that their renewals do not arrive together.
func (w *worker) fill(ctx context.Context, count int) ([]heldLock, error) {
	leader, err := waitLeader(ctx, w.sys)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	locks := make([]heldLock, count)
	acquire := func(c Client, i int) {
		name := fmt.Sprintf("orders/%016x", rand.Uint64())
		if _, err := c.Acquire(ctx, name); err != nil {
			cancel(fmt.Errorf("failed to acquire lock %d of %d: %w", i+1, count, err))
		}
		locks[i] = heldLock{name, c.(holder)}
	}
	filling := make(chan struct{}, fillingSessions)
	var wg sync.WaitGroup
	for first := 0; first < count; first += locksPerSession {
		wg.Go(func() {
			time.Sleep(idleTTL / 3 * time.Duration(first) / time.Duration(count))
			c, err := w.sys.(sessions).newIdleClient(context.WithoutCancel(ctx), leader)
			if err != nil {
				cancel(err)
				return
			}
			acquire(c, first) // opens the session
			filling <- struct{}{}
			defer func() { <-filling }()
			var fillers sync.WaitGroup
			for filler := range fillersPerSession {
				handle := c.(Joined).Join()
				fillers.Go(func() {
					for i := first + 1 + filler; i < min(count, first+locksPerSession) &&
						ctx.Err() == nil; i += fillersPerSession {
						acquire(handle, i)
					}
				})
			}
			fillers.Wait()
		})
	}
	wg.Wait()
	return locks, context.Cause(ctx)
}
