package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"syscall"
	"time"
)

// minQueuedTime is the minimum time for which a waiter has been queued when its node freezes.
const minQueuedTime = time.Second

// blocker is a Client that holds locks for which scripts wait.
type blocker interface {
	Joined
	waiters(ctx context.Context, lock string) (int, error)
}

func (w *worker) newBlocker(ctx context.Context, node int) (blocker, error) {
	c, err := w.sys.(sessions).newIdleClient(ctx, node)
	if err != nil {
		return nil, err
	}
	return c.(blocker), nil
}

func waitQueued(ctx context.Context, b blocker, lock string, expected int) error {
	return poll(ctx, "the waiters to queue", func() error {
		got, err := b.waiters(ctx, lock)
		if err == nil && got != expected {
			err = fmt.Errorf("lock %s has %d waiters, want %d", lock, got, expected)
		}
		return err
	})
}

// measureDrain queues Python threads behind a holder. It reports the time from the start of the
// holder's release until each thread has acquired and released the lock.
func (w *worker) measureDrain(ctx context.Context, c cell) (r Result, err error) {
	leader, err := waitLeader(ctx, w.sys)
	if err != nil {
		return r, err
	}
	callers := make([]caller, c.Count)
	for i := range callers {
		callers[i] = w.newCaller("drain", leader)
	}
	s, err := w.startScript("python", callers, 0)
	if err != nil {
		return r, err
	}
	defer s.stop()
	prefix := w.newPrefix()
	lock := prefix + callers[0].Lock
	b, err := w.newBlocker(ctx, leader)
	if err != nil {
		return r, err
	}
	defer b.Close()
	token, err := b.Acquire(ctx, lock)
	if err != nil {
		return r, err
	}
	if err := s.begin(scriptRun{Prefix: prefix}); err != nil {
		return r, err
	}
	if err := waitQueued(ctx, b, lock, c.Count); err != nil {
		return r, err
	}
	time.Sleep(w.Hold)
	// A waiter that acquired the lock during the hold would be missing.
	if err := waitQueued(ctx, b, lock, c.Count); err != nil {
		return r, err
	}
	m := startMeter(ctx, w.sys, s.cmd.Process.Pid)
	released := time.Now()
	if err := b.Release(ctx, lock, token); err != nil {
		return r, err
	}
	result, err := s.wait(scriptLimit)
	if err != nil {
		return r, err
	}
	// The latencies include the hold, so only their number matters.
	r = m.stop(ctx, make([]time.Duration, len(result.Latencies)))
	r.Secs = result.received.Sub(released).Seconds()
	r.Violations = result.Violations
	return r, result.err()
}

// frozenCase is one of the figures of a cell with a frozen node.
type frozenCase struct {
	language string
	queued   bool // the callers wait for a held lock when the node freezes
}

var frozenCases = []frozenCase{{"python", false}, {"python", true}, {"js", false}, {"js", true}}

func (f frozenCase) String() string {
	if f.queued {
		return f.language + " queued"
	}
	return f.language + " free"
}

// measureFrozen stops a node with SIGSTOP. For each case, it reports the time until all callers
// have acquired and released their locks. The callers start at different nodes, so that one is at
// the frozen node even if waiting clients change nodes. The cases need little CPU, so they overlap.
func (w *worker) measureFrozen(ctx context.Context, c cell) (r Result, err error) {
	leader, err := waitLeader(ctx, w.sys)
	if err != nil {
		return r, err
	}
	frozen, healthy := (leader+1)%3, (leader+2)%3
	if c.Workload == "frozen-leader" {
		frozen = leader
	}
	prefix := w.newPrefix()
	scripts := map[frozenCase]*script{}
	var blocked []string
	for n, f := range frozenCases {
		var callers []caller
		for i := range c.Count {
			lock := fmt.Sprintf("%d-%d", n, i)
			callers = append(callers, w.newCaller(lock, frozen+i))
			if f.queued {
				blocked = append(blocked, prefix+lock)
			}
		}
		if scripts[f], err = w.startScript(f.language, callers, w.AttemptTimeout); err != nil {
			return r, err
		}
		defer scripts[f].stop()
	}
	for _, s := range scripts {
		if err := s.warmUp(scriptRun{Prefix: "warm-" + prefix}); err != nil {
			return r, err
		}
	}
	begin := func(queued bool) (err error) {
		for f, s := range scripts {
			if f.queued == queued {
				err = errors.Join(err, s.begin(scriptRun{Prefix: prefix}))
			}
		}
		return err
	}

	b, err := w.newBlocker(ctx, healthy)
	if err != nil {
		return r, err
	}
	defer b.Close()
	release, err := w.block(ctx, b, blocked)
	if err != nil {
		return r, err
	}
	if err := begin(true); err != nil {
		return r, err
	}
	for _, lock := range blocked {
		if err := waitQueued(ctx, b, lock, 1); err != nil {
			return r, err
		}
	}
	// The golden ratio spreads the rounds evenly over the phases of a client's timers.
	_, phase := math.Modf(float64(w.Round) * math.Phi)
	time.Sleep(minQueuedTime + time.Duration(phase*float64(time.Second)))
	if now, err := waitLeader(ctx, w.sys); err != nil || now != leader {
		return r, errors.Join(err, errors.New("the leader changed before the freeze"))
	}

	defer func() {
		err = errors.Join(err, w.sys.Signal(ctx, frozen, syscall.SIGCONT), waitHealthy(ctx, w.sys))
	}()
	if err := w.sys.Signal(ctx, frozen, syscall.SIGSTOP); err != nil {
		return r, err
	}
	began := time.Now()
	if err := errors.Join(begin(false), release()); err != nil {
		return r, err
	}
	r.Note = fmt.Sprintf("the releases took %v", time.Since(began).Round(time.Millisecond))
	r.WaitsMs = map[string]float64{}
	for f, s := range scripts {
		result, err := s.wait(scriptLimit)
		if err := errors.Join(err, result.err()); err != nil {
			return r, fmt.Errorf("%s: %w", f, err)
		}
		if result.received.Before(began) {
			r.Violations++ // the callers acquired locks that the driver held
		}
		r.WaitsMs[f.String()] = milliseconds(result.received.Sub(began))
	}
	return r, nil
}

// block acquires locks, and returns a function that releases them concurrently. The releases
// outlast the loss of the leader.
func (w *worker) block(ctx context.Context, b blocker, locks []string) (release func() error, err error) {
	handles, tokens := make([]Client, len(locks)), make([]uint64, len(locks))
	for i, lock := range locks {
		handles[i] = b.Join()
		if tokens[i], err = handles[i].Acquire(ctx, lock); err != nil {
			return nil, err
		}
	}
	timeout := w.AttemptTimeout
	if _, retries := b.(retrier); retries {
		timeout = recoveryLimit
	}
	return func() error {
		errs := make([]error, len(locks))
		var wg sync.WaitGroup
		for i, lock := range locks {
			wg.Go(func() {
				errs[i] = poll(ctx, "a release", func() error {
					attempt, cancel := context.WithTimeout(ctx, timeout)
					defer cancel()
					return handles[i].Release(attempt, lock, tokens[i])
				})
			})
		}
		wg.Wait()
		return errors.Join(errs...)
	}, nil
}
