package daemon

import (
	"sync"
	"time"

	"github.com/coordd/coordd/internal/base/latency"
	"github.com/coordd/coordd/pkg/metrics"
)

const (
	// broadcastWindow is the length of each of the two windows that the status covers.
	broadcastWindow = 30 * time.Second
	// broadcastSamples is the number of rounds below which the 99th percentile is just the maximum.
	// The first round of a term is slow, because it waits for the followers' disks.
	broadcastSamples = 100
)

// nodeObserver records a node's metrics, and also keeps its recent broadcast times for the status.
type nodeObserver struct {
	metrics.NodeObserver
	recent *broadcastTimes
}

// Broadcast implements node.BroadcastObserver.
func (o nodeObserver) Broadcast(seconds float64) {
	o.NodeObserver.Broadcast(seconds)
	o.recent.add(time.Now(), time.Duration(seconds*float64(time.Second)))
}

// broadcastTimes holds the broadcast times of the current and the previous window. The zero value
// is empty.
type broadcastTimes struct {
	mu                sync.Mutex
	began             time.Time // start of the current window
	current, previous latency.Histogram
}

// advance discards the windows that are too old.
func (b *broadcastTimes) advance(now time.Time) {
	switch age := now.Sub(b.began); {
	case age >= 2*broadcastWindow:
		b.began = now
		b.current = latency.Histogram{}
		b.previous = latency.Histogram{}
	case age >= broadcastWindow:
		b.began = b.began.Add(broadcastWindow)
		b.previous = b.current
		b.current = latency.Histogram{}
	}
}

func (b *broadcastTimes) add(now time.Time, took time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.advance(now)
	b.current.Add(took)
}

// p99 returns the 99th percentile, or false if there are too few samples.
func (b *broadcastTimes) p99(now time.Time) (time.Duration, bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.advance(now)
	both := b.current
	both.Merge(&b.previous)
	return both.Quantile(0.99), both.Count() >= broadcastSamples
}
