package daemon

import (
	"context"
	"os"
	"runtime/debug"
	"runtime/metrics"
	"time"
)

// gcPercent keeps the garbage of a heap below its live size. There is no memory limit on purpose: the machine's
// state may outgrow any, and a collector above its limit takes half of the processor for nothing.
const gcPercent = 75

// boundMemory sets the collector's target, unless the environment says what it should be.
func boundMemory() {
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(gcPercent)
	}
}

const (
	memoryCheckInterval = 10 * time.Second
	idleBytes           = 10 << 20 // allocated between two looks: there is little to do
	releaseBytes        = 64 << 20 // allocated since memory was given back last: it may be worth another time
)

// releasePolicy decides when garbage is worth a collection of its own. The collector waits until the heap has grown by a share of it, which
// takes an idle node minutes, and what it frees goes back to the system slowly.
type releasePolicy struct{ last, returned uint64 }

// due takes what was allocated since the process began, at each look.
func (s *releasePolicy) due(allocated uint64) bool {
	quiet := allocated-s.last < idleBytes
	if s.last = allocated; !quiet || allocated-s.returned < releaseBytes {
		return false
	}
	s.returned = allocated
	return true
}

// releaseMemory gives back to the system what a burst of work has left, once it is over.
func releaseMemory() (stop func()) {
	var s releasePolicy
	sample := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}}
	return inBackground(func(ctx context.Context) {
		every(ctx, memoryCheckInterval, func() bool {
			if metrics.Read(sample); s.due(sample[0].Value.Uint64()) {
				debug.FreeOSMemory()
			}
			return true
		})
	})
}
