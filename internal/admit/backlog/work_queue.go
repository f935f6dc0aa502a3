package backlog

import (
	"maps"
	"slices"
	"time"

	"github.com/coordd/coordd/internal/base/fair"
)

const (
	// WorkBudget is the processing time of the requests that a WorkQueue runs at a time. Each later
	// stage is first in, first out, so the budget bounds how long a request waits for other tenants.
	WorkBudget = 20 * time.Millisecond
	// unknownCost multiplies the nominal cost of a tenant's requests until one has been measured.
	unknownCost  = 8
	peakHalfLife = time.Second

	// maxQueueAge and maxUpkeepAge limit how long a request waits behind those of its own tenant.
	// The first is the clients' default timeout. Other tenants do not wait for that backlog, so a
	// shorter limit would only reject bursts that the node can serve.
	maxQueueAge  = 5 * time.Second
	maxUpkeepAge = 10 * time.Second
	// shortQueue is the length of a queue that is never shed, so that a stall of the node causes no
	// rejections for a tenant with little load.
	shortQueue = 32
)

// Overdue reports whether to reject the oldest request of a tenant's queue, which has the given
// length. upkeep is true if the request renews or releases something.
func Overdue(waited time.Duration, length int, upkeep bool) bool {
	if upkeep {
		return length > shortQueue && waited > maxUpkeepAge
	}
	return length > shortQueue && waited > maxQueueAge
}

// WorkQueue keeps a tenant's backlog out of the stages that all tenants share. It divides
// WorkBudget by the rule of package fair. It scales each request's nominal cost by what the tenant's
// recent requests took, so fewer requests run if they are expensive or the machine is slow. The
// others wait in order until they are Overdue. The zero value is ready to use.
type WorkQueue[C interface{ Cost() *Cost }] struct {
	running fair.Pool
	tenants map[string]*tenantQueue[C] // those with a running request
	spare   *tenantQueue[C]
}

type tenantQueue[C any] struct {
	waiting          fair.FIFO[waiter[C]]
	steady, volatile recentCosts
	// peak is the highest recent ratio of measured to nominal cost among volatile requests. A run of
	// cheap ones, such as resends, must not let the expensive ones behind them all start.
	peak      float64
	decayedAt time.Duration
}

// recentCosts holds the sums over recent requests.
type recentCosts struct{ nominal, measured time.Duration }

func (t *tenantQueue[C]) costsLike(c *Cost) *recentCosts {
	if c.Volatile {
		return &t.volatile
	}
	return &t.steady
}

type waiter[C any] struct {
	call  C
	since time.Duration
}

// Put reports whether a request may start at once. Otherwise the request waits, and the caller must
// call Advance.
func (q *WorkQueue[C]) Put(c C, now time.Duration) bool {
	t := q.tenant(c.Cost().Tenant)
	if t.waiting.Len() == 0 && q.start(t, c.Cost()) {
		return true
	}
	t.waiting.Push(waiter[C]{c, now})
	return false
}

func (q *WorkQueue[C]) tenant(name string) *tenantQueue[C] {
	if t := q.tenants[name]; t != nil {
		return t
	}
	if q.tenants == nil {
		q.tenants = make(map[string]*tenantQueue[C])
		q.running.Capacity = int(WorkBudget)
	}
	t := q.spare
	q.spare = nil
	if t == nil {
		t = new(tenantQueue[C])
	}
	t.steady = recentCosts{nominal: commandCost, measured: unknownCost * commandCost}
	t.volatile = recentCosts{nominal: searchCost, measured: WorkBudget * 2 / 5}
	t.peak = 1
	q.tenants[name] = t
	return t
}

// start charges a request if it fits. A tenant may always run one request, so each waiting
// request has a Done ahead of it.
func (q *WorkQueue[C]) start(t *tenantQueue[C], cost *Cost) bool {
	recent := t.costsLike(cost)
	scale := max(1, float64(recent.measured)/float64(recent.nominal))
	if cost.Volatile {
		scale = max(scale, t.peak)
	}
	estimate := time.Duration(min(float64(max(cost.Nominal, commandCost))*scale, float64(WorkBudget)))
	if !q.running.Admits(cost.Tenant, int(estimate)) && q.running.Used(cost.Tenant) > 0 {
		return false
	}
	cost.charged = estimate
	q.running.Add(cost.Tenant, int(estimate))
	return true
}

// Done records that a request has ended. The caller must then call Advance.
func (q *WorkQueue[C]) Done(c C) {
	cost := c.Cost()
	q.running.Add(cost.Tenant, -int(cost.charged))
	if cost.Measured == 0 { // a request that was not processed reveals nothing
		return
	}
	t := q.tenants[cost.Tenant]
	if cost.Volatile { // one stall of the node raises the peak only a little
		t.peak = max(t.peak, min(4*t.peak, float64(cost.Measured)/float64(cost.Nominal)))
	}
	recent := t.costsLike(cost)
	for recent.measured > WorkBudget {
		recent.measured /= 2
		recent.nominal /= 2
	}
	recent.measured += cost.Measured
	recent.nominal += max(cost.Nominal, commandCost)
}

// Advance dequeues a tenant's requests that may start, and those that the caller must reject.
func (q *WorkQueue[C]) Advance(tenant string, now time.Duration) (started, overdue []C) {
	t := q.tenants[tenant]
	if now-t.decayedAt >= peakHalfLife {
		t.decayedAt = now
		t.peak = max(1, t.peak/2)
	}
	for t.waiting.Len() > 0 {
		switch next := t.waiting.First(); {
		case Overdue(now-next.since, t.waiting.Len(), next.call.Cost().Upkeep):
			overdue = append(overdue, t.waiting.Pop().call)
		case q.start(t, next.call.Cost()):
			started = append(started, t.waiting.Pop().call)
		default:
			return started, overdue
		}
	}
	if q.running.Used(tenant) == 0 {
		delete(q.tenants, tenant)
		q.spare = t
	}
	return started, overdue
}

// Drain dequeues all waiting requests.
func (q *WorkQueue[C]) Drain() (waiting []C) {
	for _, name := range slices.Sorted(maps.Keys(q.tenants)) {
		for t := q.tenants[name]; t.waiting.Len() > 0; {
			waiting = append(waiting, t.waiting.Pop().call)
		}
	}
	return waiting
}
