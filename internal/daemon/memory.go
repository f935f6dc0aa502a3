package daemon

import (
	"context"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"time"

	"github.com/coordd/coordd/internal/daemon/usage"
)

// gcPercent keeps the amount of garbage below the live heap size. There is deliberately no fixed
// memory limit: the state machine can outgrow any limit, and above the limit the garbage collector
// wastes half of the CPU.
const gcPercent = 75

// boundMemory sets the garbage collection target unless GOGC is set.
func boundMemory() {
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(gcPercent)
	}
	usage.FollowCgroup()
}

const (
	memoryCheckInterval = 10 * time.Second
	idleBytes           = 10 << 20 // per-interval allocation below which the node is idle
	releaseBytes        = 64 << 20 // minimum allocation between two releases
)

// releasePolicy decides when to force a garbage collection. The runtime collects only after the
// heap has grown by a percentage, which takes minutes on an idle node, and returns freed memory to
// the OS slowly.
type releasePolicy struct{ last, atLastRelease uint64 }

// due reports whether to release memory. allocated is the total allocated since process start.
func (s *releasePolicy) due(allocated uint64) bool {
	quiet := allocated-s.last < idleBytes
	s.last = allocated
	if !quiet || allocated-s.atLastRelease < releaseBytes {
		return false
	}
	s.atLastRelease = allocated
	return true
}

// releaseMemory returns unused memory to the OS after each burst of work.
func releaseMemory() (stop func()) {
	var s releasePolicy
	sample := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}}
	return inBackground(func(ctx context.Context) {
		every(ctx, memoryCheckInterval, func() bool {
			usage.FollowCgroup() // a running container can be resized
			metrics.Read(sample)
			if s.due(sample[0].Value.Uint64()) {
				runtime.GC() // buffers in a sync.Pool survive one collection
				debug.FreeOSMemory()
			}
			return true
		})
	})
}
