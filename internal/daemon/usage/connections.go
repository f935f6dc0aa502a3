package usage

import (
	"math"
	"runtime/metrics"
	"sync"
)

// fewestConnections leaves room for probes, scrapers and browsers.
const fewestConnections = 256

// Connections limits one kind of connection by the memory that the process really uses, so that it
// rejects only connections that would endanger the process. Its methods are safe for concurrent use.
type Connections struct {
	Memory uint64 // the cgroup's limit; 0 if there is none
	Each   uint64 // the most that a connection uses, including its garbage

	mu    sync.Mutex
	cycle uint64 // of the garbage collection that limit is based on
	limit int
}

// Limit returns the number of connections that fit, given the number that are open.
func (c *Connections) Limit(open int) int {
	if c.Memory == 0 {
		return math.MaxInt
	}
	if floor := c.floor(); open < floor/2 {
		return floor
	}
	samples := []metrics.Sample{
		{Name: "/gc/cycles/total:gc-cycles"}, {Name: "/gc/heap/live:bytes"}, {Name: "/memory/classes/heap/stacks:bytes"},
	}
	metrics.Read(samples)
	return c.limitAt(open, samples[0].Value.Uint64(), samples[1].Value.Uint64()+samples[2].Value.Uint64())
}

// floor returns the connections that always fit.
func (c *Connections) floor() int { return max(fewestConnections, int(c.Memory/2/c.Each)) }

// limitAt lets the live memory grow to two fifths of the limit; above that, the garbage collector
// hardly pauses. The limit never falls below the connections that it has admitted.
func (c *Connections) limitAt(open int, cycle, live uint64) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	if cycle != c.cycle || c.limit == 0 {
		room := (int64(c.Memory/5*2) - int64(live)) / int64(c.Each)
		c.cycle = cycle
		c.limit = max(c.floor(), open+int(room), min(open, c.limit))
	}
	return c.limit
}
