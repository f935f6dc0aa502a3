package daemon

import (
	"context"
	"sync"
	"time"
)

// inBackground runs functions until end is called, which waits for them.
func inBackground(all ...func(context.Context)) (end func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	for _, f := range all {
		running.Go(func() { f(ctx) })
	}
	return func() { cancel(); running.Wait() }
}

// every runs f until it returns false or ctx ends.
func every(ctx context.Context, period time.Duration, f func() bool) {
	tick := time.NewTicker(period)
	defer tick.Stop()
	for ctx.Err() == nil && f() {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}
