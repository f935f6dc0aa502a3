package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	// requestGap keeps the clients from saturating the CPU, which would slow the election.
	requestGap = 2 * time.Millisecond
	// observeAfter is how long the load continues after the last client has recovered.
	observeAfter = 300 * time.Millisecond
	// recoveryLimit bounds a leader loss. A client that is still waiting counts as failed.
	recoveryLimit = 30 * time.Second
)

var lossSignals = map[string]syscall.Signal{
	"sigterm": syscall.SIGTERM,
	"sigkill": syscall.SIGKILL,
	"sigstop": syscall.SIGSTOP,
}

// retrier is a Client that retries unanswered requests by itself.
type retrier interface {
	// pendingRequests returns the number of requests sent minus the number of responses received.
	pendingRequests() int64
}

// measureLosses signals the leader under load, w.Losses times.
func (w *worker) measureLosses(ctx context.Context, c cell) (r Result, err error) {
	for range w.Losses {
		if w.down >= 0 {
			if err := w.sys.Restart(ctx, w.down); err != nil {
				return r, err
			}
			w.down = -1
			if _, ok := w.sys.(observable); !ok {
				time.Sleep(5 * time.Second) // no endpoint reports when the node has rejoined
			}
		}
		if err := waitHealthy(ctx, w.sys); err != nil {
			return r, err
		}
		if err := w.loseLeader(ctx, c, &r); err != nil {
			return r, err
		}
		r.Losses++
	}
	return r, nil
}

// loseLeader adds one loss to r. Each client draws IDs, and its sample is the longest time between
// two successes after the signal.
func (w *worker) loseLeader(ctx context.Context, c cell, r *Result) error {
	clients, err := w.connect(ctx, c)
	defer closeAll(clients)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	var (
		signaled, gone, done     atomic.Bool
		failed, unanswered       atomic.Int64
		warm, recovered, running sync.WaitGroup
		longest                  = make([]time.Duration, len(clients))
	)
	defer running.Wait()
	defer cancel()
	warm.Add(len(clients))
	recovered.Add(len(clients))
	for i, client := range clients {
		running.Go(func() {
			isWarm, hasRecovered := sync.OnceFunc(warm.Done), sync.OnceFunc(recovered.Done)
			defer isWarm()
			defer hasRecovered()
			retrying, retries := client.(retrier)
			timeout := w.AttemptTimeout
			if retries {
				timeout = recoveryLimit
			}
			var before int64 // requests that were unanswered before the signal
			name, last := fmt.Sprintf("p%d", i), time.Now()
			for !done.Load() && ctx.Err() == nil {
				if retries && !signaled.Load() {
					before = retrying.pendingRequests()
				}
				afterLeader := gone.Load()
				attempt, end := context.WithTimeout(ctx, timeout)
				_, err := client.NextID(attempt, name)
				timedOut := attempt.Err() != nil
				end()
				now := time.Now()
				if signaled.Load() {
					longest[i] = max(longest[i], now.Sub(last))
					if err != nil && timedOut && !retries {
						unanswered.Add(1)
					} else if err != nil {
						failed.Add(1)
					}
				}
				if err == nil {
					last = now
					isWarm()
					if afterLeader {
						hasRecovered()
					}
				}
				time.Sleep(requestGap)
			}
			if retries {
				unanswered.Add(max(0, retrying.pendingRequests()-before))
			}
		})
	}
	limit := time.AfterFunc(w.Warm+recoveryLimit, cancel)
	defer limit.Stop()
	time.Sleep(w.Warm)
	warm.Wait()
	leader, err := waitLeader(ctx, w.sys)
	if err != nil {
		return err
	}
	limit.Reset(recoveryLimit)
	signaled.Store(true)
	w.down = leader
	defer w.sys.Kill(leader)
	// A stopping leader may still serve requests, so recovery counts only after its exit.
	if err := w.sys.Signal(ctx, leader, lossSignals[c.Workload]); err != nil {
		return err
	}
	gone.Store(true)
	recovered.Wait()
	if errors.Is(ctx.Err(), context.Canceled) {
		r.Note = fmt.Sprintf("a client did not recover within %v", recoveryLimit)
	}
	time.Sleep(observeAfter)
	done.Store(true)
	running.Wait()
	for _, d := range longest {
		r.SamplesMs = append(r.SamplesMs, milliseconds(d))
	}
	r.Errs += failed.Load()
	r.Unanswered += unanswered.Load()
	return nil
}

func milliseconds(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }
