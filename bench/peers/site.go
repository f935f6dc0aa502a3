package main

import (
	"context"
	"fmt"
	"os"
	"sync"
	"time"
)

// sitePeriod is the time between two locks of one client in a site cell.
const sitePeriod = 5 * time.Second

// runSite makes each connected holder acquire and release a further lock once per sitePeriod, for
// w.Hold. The clients take turns at even intervals, so the rate does not depend on the cluster.
func (w *worker) runSite(ctx context.Context, holders []holder) Result {
	var mu sync.Mutex
	var latencies []time.Duration
	var failures []error
	var wg sync.WaitGroup
	m := startMeter(ctx, w.sys, os.Getpid())
	start := time.Now()
	for i, h := range holders {
		if h == nil {
			continue
		}
		wg.Go(func() {
			name := fmt.Sprintf("site%d", i)
			for at := sitePeriod * time.Duration(i) / time.Duration(len(holders)); at < w.Hold; at += sitePeriod {
				due := start.Add(at)
				time.Sleep(time.Until(due))
				token, err := h.(Client).Acquire(ctx, name)
				if err == nil {
					err = h.(Client).Release(ctx, name, token)
				}
				mu.Lock()
				if err == nil {
					// Counting from the due time includes the delay of a client that has fallen behind.
					latencies = append(latencies, time.Since(due))
				} else {
					failures = append(failures, err)
				}
				mu.Unlock()
			}
		})
	}
	wg.Wait()
	r := m.stop(ctx, latencies)
	r.Errs = int64(len(failures))
	if len(failures) > 0 {
		r.Note = fmt.Sprintf("first error: %v", failures[0])
	}
	return r
}
