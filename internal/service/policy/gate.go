package policy

import (
	"maps"
	"slices"
	"time"

	"github.com/coordd/coordd/internal/base/fair"
)

const (
	// GateBudget is the processing time of the requests that a Gate lets in. Each stage behind the
	// Gate is first in, first out, so the budget bounds how long a request waits for other tenants.
	GateBudget = 20 * time.Millisecond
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

// Gate keeps a tenant's backlog out of the stages that all tenants share. It divides GateBudget by
// the rule of package fair. It scales each request's nominal cost by what the tenant's recent
// requests took, so fewer requests enter if they are expensive or the machine is slow. The others
// wait in order until they are Overdue. The zero value is ready to use.
type Gate[C interface{ Cost() *Cost }] struct {
	inside  fair.Pool
	tenants map[string]*gateTenant[C] // those with a request inside
	spare   *gateTenant[C]
}

type gateTenant[C any] struct {
	waiting          fair.FIFO[gateWaiter[C]]
	steady, volatile recentCosts
	// peak is the highest recent ratio of measured to nominal cost among volatile requests. A run of
	// cheap ones, such as resends, must not open the gate for the expensive ones behind them.
	peak      float64
	decayedAt time.Duration
}

// recentCosts holds the sums over recent requests.
type recentCosts struct{ nominal, measured time.Duration }

func (t *gateTenant[C]) costsLike(c *Cost) *recentCosts {
	if c.Volatile {
		return &t.volatile
	}
	return &t.steady
}

type gateWaiter[C any] struct {
	call  C
	since time.Duration
}

// Put reports whether a request may enter at once. Otherwise the request waits, and the caller must
// call Advance.
func (g *Gate[C]) Put(c C, now time.Duration) bool {
	t := g.tenant(c.Cost().Tenant)
	if t.waiting.Len() == 0 && g.enter(t, c.Cost()) {
		return true
	}
	t.waiting.Push(gateWaiter[C]{c, now})
	return false
}

func (g *Gate[C]) tenant(name string) *gateTenant[C] {
	if t := g.tenants[name]; t != nil {
		return t
	}
	if g.tenants == nil {
		g.tenants = make(map[string]*gateTenant[C])
		g.inside.Capacity = int(GateBudget)
	}
	t := g.spare
	g.spare = nil
	if t == nil {
		t = new(gateTenant[C])
	}
	t.steady = recentCosts{nominal: commandCost, measured: unknownCost * commandCost}
	t.volatile = recentCosts{nominal: searchCost, measured: GateBudget * 2 / 5}
	t.peak = 1
	g.tenants[name] = t
	return t
}

// enter charges a request if it fits. A tenant may always have one request inside, so each waiting
// request has a Done ahead of it.
func (g *Gate[C]) enter(t *gateTenant[C], cost *Cost) bool {
	recent := t.costsLike(cost)
	scale := max(1, float64(recent.measured)/float64(recent.nominal))
	if cost.Volatile {
		scale = max(scale, t.peak)
	}
	estimate := time.Duration(min(float64(max(cost.Nominal, commandCost))*scale, float64(GateBudget)))
	if !g.inside.Admits(cost.Tenant, int(estimate)) && g.inside.Used(cost.Tenant) > 0 {
		return false
	}
	cost.charged = estimate
	g.inside.Add(cost.Tenant, int(estimate))
	return true
}

// Done records that a request has left. The caller must then call Advance.
func (g *Gate[C]) Done(c C) {
	cost := c.Cost()
	g.inside.Add(cost.Tenant, -int(cost.charged))
	if cost.Measured == 0 { // a request that was not processed reveals nothing
		return
	}
	t := g.tenants[cost.Tenant]
	if cost.Volatile { // one stall of the node raises the peak only a little
		t.peak = max(t.peak, min(4*t.peak, float64(cost.Measured)/float64(cost.Nominal)))
	}
	recent := t.costsLike(cost)
	for recent.measured > GateBudget {
		recent.measured /= 2
		recent.nominal /= 2
	}
	recent.measured += cost.Measured
	recent.nominal += max(cost.Nominal, commandCost)
}

// Advance dequeues a tenant's requests that may enter, and those that the caller must reject.
func (g *Gate[C]) Advance(tenant string, now time.Duration) (entered, overdue []C) {
	t := g.tenants[tenant]
	if now-t.decayedAt >= peakHalfLife {
		t.decayedAt = now
		t.peak = max(1, t.peak/2)
	}
	for t.waiting.Len() > 0 {
		switch next := t.waiting.First(); {
		case Overdue(now-next.since, t.waiting.Len(), next.call.Cost().Upkeep):
			overdue = append(overdue, t.waiting.Pop().call)
		case g.enter(t, next.call.Cost()):
			entered = append(entered, t.waiting.Pop().call)
		default:
			return entered, overdue
		}
	}
	if g.inside.Used(tenant) == 0 {
		delete(g.tenants, tenant)
		g.spare = t
	}
	return entered, overdue
}

// Drain dequeues all waiting requests.
func (g *Gate[C]) Drain() (waiting []C) {
	for _, name := range slices.Sorted(maps.Keys(g.tenants)) {
		for t := g.tenants[name]; t.waiting.Len() > 0; {
			waiting = append(waiting, t.waiting.Pop().call)
		}
	}
	return waiting
}
