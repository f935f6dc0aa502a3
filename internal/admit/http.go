package admit

import (
	"container/list"
	"context"
	"runtime"
	"sync/atomic"
	"time"
)

const (
	// maxBodyBytes is the memory for large requests and responses.
	maxBodyBytes = 256 << 20
	// streamReadsPerCPU limits concurrent reads. One transition can signal thousands of streams, whose
	// goroutines would otherwise all run before another tenant's renewal.
	streamReadsPerCPU = 4
	// busyRequests is the number of requests in flight above which new ones are paced.
	busyRequests = 96
	// FewRequests is the number of a tenant's requests that are not paced even on a busy node.
	FewRequests = 16
	// paceTimeout is the time after which a paced goroutine continues without its turn.
	paceTimeout = 5 * time.Second
)

// HTTP holds the pools of the gateway's limits.
type HTTP struct {
	Operations  Pool // bytes of the shared operations that do not wait or stream
	Bodies      Pool // bytes of large bodies
	BodyTurns   Pool // concurrent decodings and encodings of large bodies
	Payloads    Pool // bytes of the metadata and values of acquires
	Waits       WaitPool
	StreamReads Pool

	requests atomic.Int64 // in flight
	arrivals Pool         // counts the requests in flight that arrived at a busy node
	paced    Pool
}

// NewHTTP sizes the pools for the memory limit of the process, which is 0 if there is none. maxWaits
// limits the waits and streams. affordable, if not nil, lowers that limit for the number in use.
func NewHTTP(memoryLimit uint64, maxWaits int, affordable func(used int) int) *HTTP {
	h := &HTTP{Waits: WaitPool{max: maxWaits, affordable: affordable, slots: make(map[string]*list.List)}}
	memory := maxBodyBytes
	if memoryLimit != 0 {
		memory = int(min(maxBodyBytes, memoryLimit/16))
	}
	for _, p := range []*Pool{&h.Operations, &h.Bodies, &h.Payloads} {
		p.usage.Capacity = memory
		p.ceiling = 4 * memory
	}
	cpus := runtime.GOMAXPROCS(0)
	setCapacity(max(1, cpus/2), &h.BodyTurns)
	setCapacity(streamReadsPerCPU*cpus, &h.StreamReads)
	setCapacity(cpus, &h.paced)
	return h
}

// Enter counts a request, and paces it if its tenant is a cause of the load. Call Leave afterwards, and
// release the lease.
func (h *HTTP) Enter(ctx context.Context, tenant string, p Priority) (arrival Lease) {
	if h.requests.Add(1) <= busyRequests {
		return Lease{}
	}
	tenant = p.Tenant(tenant)
	h.arrivals.mu.Lock()
	arrival = h.arrivals.leaseLocked(tenant, 1)
	many := h.arrivals.usage.Used(tenant) > FewRequests
	h.arrivals.mu.Unlock()
	if many {
		h.Pace(ctx, tenant)
	}
	return arrival
}

// Leave ends a request that Enter has counted.
func (h *HTTP) Leave() { h.requests.Add(-1) }

// BodyTurn waits up to patience for one of the BodyTurns, and then yields. Go would otherwise run each
// successor next, and a chain of turns would keep a CPU from all other goroutines.
func (h *HTTP) BodyTurn(ctx context.Context, tenant string, patience time.Duration) (Lease, bool) {
	turn, ok := h.BodyTurns.Acquire(ctx, tenant, 1, patience)
	runtime.Gosched()
	return turn, ok
}

// Pace lets only a few of a tenant's goroutines through in each round of the scheduler, so that a
// burst queues here, and not in front of the other tenants' goroutines.
func (h *HTTP) Pace(ctx context.Context, tenant string) {
	turn, _ := h.paced.Acquire(ctx, tenant, 1, paceTimeout)
	runtime.Gosched()
	turn.Release()
}
