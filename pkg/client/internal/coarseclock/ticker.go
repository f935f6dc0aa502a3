// Package coarseclock caches the time, refreshing it every millisecond. Reading the system clock
// costs ten times as much as the rest of generating an ID. At a low rate of IDs the caller reads the
// clock directly, and no goroutine runs.
package coarseclock

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/coordd/coordd/pkg/client/internal/clock"
)

const (
	interval = time.Millisecond
	// startReads is how many looks at the clock within startWithin start a ticker: from there on it is cheaper than they are.
	startReads  = 256
	startWithin = 20 * time.Millisecond
	// countTicks is after how many beats it is counted how often they were of use; for less than enoughUses they end.
	countTicks = 16
	enoughUses = 64
)

// Spawn runs a function in a goroutine that its owner ends by the context, and waits for; false: not any more.
type Spawn func(func(context.Context)) bool

// Ticker does something every millisecond while it is of use. Set it up with Init; it must not be copied.
type Ticker struct {
	on atomic.Bool // there was a beat a moment ago
	_  [60]byte

	clock   clock.Clock
	spawn   Spawn
	tick    func()
	uses    func() int64
	running atomic.Bool
	reads   atomic.Int64
	mark    atomic.Int64 // monotonic nanoseconds, when looks was a multiple of startReads
}

// Init makes the ticker ready. beat is called every millisecond while there is a ticker; uses counts how often that was of use
// so far. Both are called by one goroutine at a time. By a clock that a test moves there is never a ticker.
func (p *Ticker) Init(c clock.Clock, spawn Spawn, beat func(), uses func() int64) {
	p.clock, p.spawn, p.tick, p.uses = c, spawn, beat, uses
}

// On says whether there is a ticker. If not, who needs the time looks at the clock, and says so with Looked.
func (p *Ticker) On() bool { return p.on.Load() }

// RecordRead says that somebody looked at the clock, which showed at.
func (p *Ticker) RecordRead(at time.Duration) {
	if p.reads.Add(1)%startReads != 0 {
		return
	}
	if before := p.mark.Swap(int64(at)); int64(at)-before < int64(startWithin) && clock.Flows(p.clock) && p.running.CompareAndSwap(false, true) {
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
		if uses-seen < enoughUses {
			return
		}
		seen = uses
	}
}
