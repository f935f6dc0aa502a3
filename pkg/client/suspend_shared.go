package client

import (
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/coordd/coordd/pkg/client/internal/clock"
)

// ownDetectors is the number of clients of one gate that detect a suspend on their own. The checks
// of thousands of idle clients would take CPU from their renewals, so further clients share one
// detector. Fewer clients share no goroutine, which keeps them usable in synctest bubbles.
const ownDetectors = 64

// sharedDetector detects a system suspend for many clients. Its goroutine runs while it has any.
type sharedDetector struct {
	mu      sync.Mutex
	clients map[*Client]struct{}
	stop    context.CancelFunc
}

// shareDetector adds the client to its gate's detector, and reports false if the client needs its
// own.
func (c *Client) shareDetector() bool {
	g := c.wire.gate
	if g == nil || !clock.Flows(c.clock) {
		return false
	}
	gates.mu.Lock()
	many := g.users > ownDetectors
	gates.mu.Unlock()
	if many {
		g.detector.add(c)
	}
	return many
}

// add serves a client until the client is closed.
func (d *sharedDetector) add(c *Client) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.clients) == 0 {
		ctx, stop := context.WithCancel(context.Background())
		d.clients, d.stop = make(map[*Client]struct{}), stop
		go detectSuspend(ctx, c.clock, c.clock.Now(), d.handleResume)
	}
	d.clients[c] = struct{}{}
	context.AfterFunc(c.ctx, func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		if delete(d.clients, c); len(d.clients) == 0 {
			d.stop()
		}
	})
}

func (d *sharedDetector) handleResume() {
	d.mu.Lock()
	clients := slices.Collect(maps.Keys(d.clients))
	d.mu.Unlock()
	for _, c := range clients {
		go c.handleResume() // ending a session can block on its client's connection
	}
}
