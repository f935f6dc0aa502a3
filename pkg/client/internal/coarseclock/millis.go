package coarseclock

import (
	"math"
	"sync/atomic"

	"github.com/coordd/coordd/pkg/client/internal/clock"
)

// Millis is a wall clock in Unix milliseconds that never goes back. Set it up with Init; it must not be copied.
type Millis struct {
	last   atomic.Int64 // the latest time that the clock ever showed
	ticker Ticker       // reads the clock
}

// Init makes the clock ready. uses counts for how many IDs it was read.
func (m *Millis) Init(c clock.Clock, spawn Spawn, uses func() int64) {
	m.last.Store(math.MinInt64)
	m.ticker.Init(c, spawn, func() { m.read() }, uses)
}

// Now returns the time: that of the last beat while there is a ticker.
func (m *Millis) Now() int64 {
	if m.ticker.on.Load() {
		return m.last.Load()
	}
	return m.refresh()
}

func (m *Millis) refresh() int64 {
	m.ticker.RecordRead(m.ticker.clock.Now().Mono)
	return m.read()
}

// read reads the clock.
func (m *Millis) read() int64 {
	t := clock.UnixMilli(m.ticker.clock)
	for {
		last := m.last.Load()
		if t <= last {
			return last
		}
		if m.last.CompareAndSwap(last, t) {
			return t
		}
	}
}
