package client

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coordd/coordd/pkg/client/internal/clock"
)

const (
	// maxDials limits the concurrent Connect calls of a process for one cluster. A call stops
	// counting after dialSlot, so that a call with a long timeout does not block the others. A short
	// slot would lift the limit during an overload, when every call is slow.
	maxDials, dialSlot = 32, longestDial
	// maxOverdue is the number of overdue renewals at which Connect waits. A process with fewer
	// clients is never affected.
	maxOverdue = 16
	// longestGateBackoff is the maximum interval at which a waiting call polls the gate.
	longestGateBackoff = time.Second
)

// connectGate gives the renewals of a process priority over its new connections to the same
// servers. A connection costs both sides many times as much CPU as a renewal, and neither the Go
// scheduler nor the NATS server can prioritize one over the other.
//
// Waiting calls poll, because the clients of a gate may run in different synctest bubbles, which
// cannot share a channel.
type connectGate struct {
	url     string
	users   int // guarded by gates.mu
	dials   atomic.Int64
	overdue atomic.Int64 // pending renewals with a failed attempt

	detector sharedDetector
}

var gates = struct {
	mu    sync.Mutex
	byURL map[string]*connectGate
}{byURL: make(map[string]*connectGate)}

// acquireGate returns the gate for a list of servers. The caller must call release.
func acquireGate(url string) *connectGate {
	gates.mu.Lock()
	defer gates.mu.Unlock()
	g := gates.byURL[url]
	if g == nil {
		g = &connectGate{url: url}
		gates.byURL[url] = g
	}
	g.users++
	return g
}

// release drops a reference. A client on the caller's connection has a nil gate.
func (g *connectGate) release() {
	if g == nil {
		return
	}
	gates.mu.Lock()
	defer gates.mu.Unlock()
	if g.users--; g.users == 0 {
		delete(gates.byURL, g.url)
	}
}

func (g *connectGate) addOverdue(n int64) {
	if g != nil {
		g.overdue.Add(n)
	}
}

// enter waits until a new connection is allowed. The caller must call leave after dialing.
func (g *connectGate) enter(ctx context.Context, clk clock.Clock) (leave func(), err error) {
	if !clock.Flows(clk) { // a virtual clock would not end the wait
		return func() {}, nil
	}
	began := clk.Now().Mono
	for backoff := firstBackoff; !g.tryEnter(); backoff = min(2*backoff, longestGateBackoff) {
		if ctx.Err() != nil || clk.Now().Mono-began >= acceptQueueTimeout {
			err := fmt.Errorf("failed to connect: this process has %d overdue session renewals and %d connection attempts in flight; retry later: %w: %w",
				g.overdue.Load(), g.dials.Load(), ErrBusy, ErrNoLeader)
			if ctx.Err() != nil {
				err = chain(err, ctx.Err())
			}
			return nil, err
		}
		clock.Sleep(clk, jitter(backoff), ctx.Done())
	}
	free := sync.OnceFunc(func() { g.dials.Add(-1) })
	slot := clk.AfterFunc(dialSlot, free)
	return func() {
		slot.Stop()
		free()
	}, nil
}

func (g *connectGate) tryEnter() bool {
	for g.overdue.Load() < maxOverdue {
		n := g.dials.Load()
		if n >= maxDials {
			break
		}
		if g.dials.CompareAndSwap(n, n+1) {
			return true
		}
	}
	return false
}
