package flake

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/coordd/coordd/pkg/client/internal/clock"
	"github.com/coordd/coordd/pkg/client/lease"
	"github.com/coordd/coordd/pkg/idgen"
)

// pools simulates the service's worker pools in virtual time.
type pools struct {
	mu        sync.Mutex
	born      time.Time
	pools     *idgen.Pools
	clock     idgen.Clock
	ahead     time.Duration // offset of the leader's wall clock
	latency   time.Duration
	fail      error                                                // error returned for requests
	lost      bool                                                 // execute requests before returning fail
	script    func(m *member, l Window, err error) (Window, error) // rewrites responses
	requested []time.Duration                                      // request times
}

func newPools() *pools {
	return &pools{born: time.Now(), pools: idgen.NewPools(), latency: 2 * time.Millisecond}
}

func (p *pools) requests() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.requested)
}

func (p *pools) set(fail error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.fail = fail
}

// member is the Lessor of one Snowflake, with that host's clock.
type member struct {
	*pools
	clock   clock.Clock
	workers uint32
	window  time.Duration
}

func (m *member) Lease(ctx context.Context, last *Window) (Window, error) {
	sent := m.clock.Now()
	m.mu.Lock()
	latency := m.latency
	m.mu.Unlock()
	select {
	case <-time.After(latency):
	case <-ctx.Done():
		return Window{}, ctx.Err()
	}
	p := m.pools
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	t := idgen.Moment{Now: int64(now.Sub(p.born)), Wall: now.Add(p.ahead).UnixNano()}
	p.requested = append(p.requested, now.Sub(p.born))
	if p.fail != nil && !p.lost {
		return Window{}, p.fail
	}
	var r idgen.Rectangle
	var err error
	if last == nil {
		r, err = p.pools.Acquire("p", idgen.Ask{Workers: m.workers, Window: int64(m.window)}, &p.clock, t)
	} else {
		r, err = p.pools.Extend("p", last.Worker, last.Lease, idgen.Holder{}, &p.clock, t)
	}
	switch {
	case errors.Is(err, idgen.ErrLeaseLost):
		err = ErrLost
	case errors.Is(err, idgen.ErrPoolFull):
		err = errFull
	}
	if p.fail != nil {
		err = p.fail
	}
	l := Window{Worker: r.Worker, Lease: r.Lease, Lo: r.Lo, Hi: r.Hi, Sent: sent}
	l.Begin(sent, t.Now-int64(latency), r.Until)
	if p.script != nil {
		l, err = p.script(m, l, err)
	}
	return l, err
}

// leave stops a source and releases its worker.
func (p *pools) leave(s *Source) error {
	last := s.End()
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.pools.Release("p", last.Worker, last.Lease)
}

// ownClocks simulates one host's clocks in a bubble. Both can be frozen, and the wall clock can be
// stepped.
type ownClocks struct {
	clock.Clock
	mu               sync.Mutex
	stopped          bool
	at               lease.Instant
	monoOff, wallOff time.Duration
}

func (k *ownClocks) Now() lease.Instant {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.nowLocked()
}

func (k *ownClocks) nowLocked() lease.Instant {
	if k.stopped {
		return k.at
	}
	now := k.Clock.Now()
	return lease.Instant{Mono: now.Mono + k.monoOff, Wall: now.Wall + k.wallOff}
}

// stop freezes both clocks.
func (k *ownClocks) stop() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.at, k.stopped = k.nowLocked(), true
}

// goOn resumes both clocks from where they froze. If slept is true, the wall clock catches up, as
// after a suspend.
func (k *ownClocks) goOn(slept bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.stopped = false
	now := k.nowLocked()
	k.monoOff -= now.Mono - k.at.Mono
	if !slept {
		k.wallOff -= now.Wall - k.at.Wall
	}
}

// set steps the wall clock by d.
func (k *ownClocks) set(d time.Duration) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.wallOff += d
}

// flake returns a Source with its own clocks that leases from p.
func (p *pools) flake(t *testing.T, l Layout, workers uint32, window time.Duration) (*Source, *ownClocks) {
	t.Helper()
	k := &ownClocks{Clock: clock.System()}
	s := p.source(l, workers, window, k)
	t.Cleanup(func() { s.End() })
	return s, k
}

// source returns a Source that the caller must end.
func (p *pools) source(l Layout, workers uint32, window time.Duration, k clock.Clock) *Source {
	return New(Config{Layout: l, Clock: k, Spawn: func(func(context.Context)) bool { return false }, Wait: 5 * time.Second,
		Lessor: &member{pools: p, clock: k, workers: workers, window: window}})
}
