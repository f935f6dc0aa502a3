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

// pools are worker pools as the service keeps them, in virtual time.
type pools struct {
	mu        sync.Mutex
	born      time.Time
	pools     *idgen.Pools
	clock     idgen.Clock
	ahead     time.Duration // of the leader's wall clock
	latency   time.Duration
	fail      error                                                // what requests meet
	lost      bool                                                 // they are executed, and then meet it
	script    func(m *member, l Window, err error) (Window, error) // changes answers
	requested []time.Duration                                      // when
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

// member leases from pools for one Snowflake, whose machine's clocks it has.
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

// leave ends a source and gives its worker back.
func (p *pools) leave(s *Source) error {
	last := s.End()
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.pools.Release("p", last.Worker, last.Lease)
}

// ownClocks is the clocks of a machine in a bubble. They may stand still, and the wall clock may be set.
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

// stop lets both clocks stand still.
func (k *ownClocks) stop() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.at, k.stopped = k.nowLocked(), true
}

// goOn lets the monotonic clock go on from where it stood, and the wall clock from there or, if it slept, as if it had not
// stood still.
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

// set moves the wall clock.
func (k *ownClocks) set(d time.Duration) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.wallOff += d
}

// flake returns a Snowflake of the pools, by the clocks of a machine of its own.
func (p *pools) flake(t *testing.T, l Layout, workers uint32, window time.Duration) (*Source, *ownClocks) {
	t.Helper()
	k := &ownClocks{Clock: clock.System()}
	s := New(Config{Layout: l, Clock: k, Spawn: func(func(context.Context)) bool { return false }, Wait: 5 * time.Second,
		Lessor: &member{pools: p, clock: k, workers: workers, window: window}})
	t.Cleanup(func() { s.End() })
	return s, k
}
