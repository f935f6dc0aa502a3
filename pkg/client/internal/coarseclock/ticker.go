package coarseclock

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/coordd/coordd/pkg/client/internal/clock"
)

const (
	interval = time.Millisecond
	// The ticker starts after startReads clock reads within startWithin. Above that rate it is
	// cheaper than reading the clock directly.
	startReads  = 256
	startWithin = 20 * time.Millisecond
	// Every countTicks ticks, the ticker stops if it was used fewer than minUses times.
	countTicks = 16
	minUses    = 64
)

// Spawn runs a function in a goroutine that the owner cancels and waits for. It returns false if
// the owner is closed.
type Spawn func(func(context.Context)) bool

// Ticker calls a function every millisecond while demand is high. Call Init before use. A Ticker
// must not be copied.
type Ticker struct {
	on atomic.Bool // the ticker is running and has ticked
	_  [60]byte

	clock     clock.Clock
	spawn     Spawn
	tick      func()
	uses      func() int64
	running   atomic.Bool
	reads     atomic.Int64
	sampledAt atomic.Int64 // monotonic nanoseconds when reads was last a multiple of startReads
}

// Init initializes the ticker. While running, the ticker calls tick every millisecond and polls
// uses for the cumulative use count. The two functions are never called concurrently. The ticker
// never runs with a virtual clock.
func (p *Ticker) Init(c clock.Clock, spawn Spawn, tick func(), uses func() int64) {
	p.clock = c
	p.spawn = spawn
	p.tick = tick
	p.uses = uses
}

// On reports whether the ticker is running. If not, callers must read the clock themselves and call
// RecordRead.
func (p *Ticker) On() bool { return p.on.Load() }

// RecordRead records a direct clock read at the given monotonic time, and starts the ticker if
// reads are frequent.
func (p *Ticker) RecordRead(at time.Duration) {
	if p.reads.Add(1)%startReads != 0 {
		return
	}
	before := p.sampledAt.Swap(int64(at))
	if int64(at)-before < int64(startWithin) && clock.IsRealTime(p.clock) && p.running.CompareAndSwap(false, true) {
		if !p.spawn(p.run) {
			p.running.Store(false)
		}
	}
}

func (p *Ticker) run(ctx context.Context) {
	defer func() {
		p.on.Store(false)
		p.running.Store(false)
	}()
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for seen := p.uses(); ; {
		for range countTicks {
			p.tick()
			p.on.Store(true)
			select {
			case <-tick.C:
			case <-ctx.Done():
				return
			}
		}
		uses := p.uses()
		if uses-seen < minUses {
			return
		}
		seen = uses
	}
}
