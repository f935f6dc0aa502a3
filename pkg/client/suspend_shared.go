package client

import (
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/coordd/coordd/pkg/client/internal/clock"
)

// sharedDetector detects a system suspend for many clients, whose own checks would take CPU from
// their renewals. Its goroutine runs while it has any client.
type sharedDetector struct {
	mu      sync.Mutex
	clients map[*Client]struct{}
	stop    context.CancelFunc
}

// shareDetector adds the client to its limiter's detector, and reports false if the client needs its
// own.
func (c *Client) shareDetector() bool {
	limiter := c.conn.limiter
	if !limiter.hasManyClients() || !clock.IsRealTime(c.clock) {
		return false
	}
	limiter.detector.add(c)
	return true
}

// add serves a client until the client is closed.
func (d *sharedDetector) add(c *Client) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.clients) == 0 {
		ctx, stop := context.WithCancel(context.Background())
		d.clients = make(map[*Client]struct{})
		d.stop = stop
		go detectSuspend(ctx, c.clock, c.clock.Now(), d.handleResume)
	}
	d.clients[c] = struct{}{}
	context.AfterFunc(c.ctx, func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		delete(d.clients, c)
		if len(d.clients) == 0 {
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
