package backlog

import (
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/coordd/coordd/internal/base/fair"
)

type queuedCall struct {
	cost    Cost
	takes   time.Duration
	arrived time.Duration
}

func (c *queuedCall) Cost() *Cost { return &c.cost }

// queueModel is a WorkQueue in front of one first-in, first-out stage, in virtual time.
type queueModel struct {
	queue   WorkQueue[*queuedCall]
	stage   fair.FIFO[*queuedCall]
	now     time.Duration
	overdue []*queuedCall
}

func (m *queueModel) put(cost Cost, takes time.Duration) *queuedCall {
	c := &queuedCall{cost: cost, takes: takes, arrived: m.now}
	if m.queue.Put(c, m.now) {
		m.stage.Push(c)
	} else {
		m.advance(cost.Tenant)
	}
	return c
}

func (m *queueModel) advance(tenant string) {
	started, overdue := m.queue.Advance(tenant, m.now)
	m.stage.Push(started...)
	m.overdue = append(m.overdue, overdue...)
}

func (m *queueModel) process() *queuedCall {
	c := m.stage.Pop()
	m.now += c.takes
	c.cost.Measured = c.takes
	m.queue.Done(c)
	m.advance(c.cost.Tenant)
	return c
}

// Whatever the floods cost, a quiet tenant waits for a bounded time. The queue passes or rejects
// every request, keeps each tenant's order, and forgets idle tenants.
func TestWorkQueueBoundsTheWaitOfAQuietTenant(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var m queueModel
		floods := rapid.IntRange(1, 3).Draw(t, "floods")
		sent := 0
		longest := 2 * WorkBudget
		for _, tenant := range []string{"a", "b", "c"}[:floods] {
			cost := Cost{Tenant: tenant, Nominal: searchCost, Volatile: rapid.Bool().Draw(t, "volatile")}
			slowest := unknownCost
			if cost.Volatile {
				slowest = 200
			}
			takes := cost.Nominal * time.Duration(rapid.IntRange(1, slowest).Draw(t, "slowdown"))
			longest += takes
			for range 5000 {
				m.put(cost, takes)
				sent++
			}
		}
		processed := 0
		for m.stage.Len() > 0 {
			quiet := m.put(Cost{Tenant: "quiet", Nominal: commandCost}, commandCost)
			sent++
			for processed++; m.process() != quiet; processed++ {
			}
			if waited := m.now - quiet.arrived; waited > longest {
				t.Fatalf("the quiet tenant's request took %v, want at most %v", waited, longest)
			}
		}
		if processed+len(m.overdue) != sent || len(m.queue.tenants) > 0 || m.queue.running.Total() != 0 {
			t.Fatalf("the queue passed %d and rejected %d of %d requests, and kept %d tenants, want all and none",
				processed, len(m.overdue), sent, len(m.queue.tenants))
		}
	})
}

func TestWorkQueueShedsByAgeAndKeepsOrder(t *testing.T) {
	for _, c := range []struct {
		name     string
		requests int
		takes    time.Duration
		upkeep   bool
		shed     bool
	}{
		{"fast machine", 20_000, 10 * time.Microsecond, false, false},
		{"slow machine", 20_000, 400 * time.Microsecond, false, true},
		{"releases on a slow machine", 20_000, 400 * time.Microsecond, true, false},
		{"a flood of releases", 100_000, 400 * time.Microsecond, true, true},
		{"few requests during a stall", shortQueue, time.Minute, false, false},
	} {
		var m queueModel
		var calls []*queuedCall
		for range c.requests {
			calls = append(calls, m.put(Cost{Tenant: "a", Nominal: commandCost, Upkeep: c.upkeep}, c.takes))
		}
		for next := 0; m.stage.Len() > 0; next++ {
			for processed := m.process(); calls[next] != processed; {
				next++ // panics if a request has overtaken another
			}
		}
		if shed := len(m.overdue) > 0; shed != c.shed {
			t.Errorf("%s: the queue rejected %d requests, want rejections: %t", c.name, len(m.overdue), c.shed)
		}
	}
}

// A commit between distant members takes long, but costs no processing time.
func TestWorkQueueOpensForCheapRequests(t *testing.T) {
	for _, cost := range []Cost{{Nominal: commandCost}, {Nominal: searchCost, Volatile: true}} {
		var m queueModel
		for range 50_000 {
			m.put(cost, commandCost)
		}
		for range 2000 {
			m.process()
		}
		if got, want := m.stage.Len(), int(WorkBudget/cost.Nominal)*9/10; got < want {
			t.Errorf("%d requests like %+v are running, want at least %d", got, cost, want)
		}
	}
}

func TestWorkQueueRemembersExpensiveRequestsDuringCheapResends(t *testing.T) {
	const expensive, resends = 10 * time.Millisecond, 2000
	var m queueModel
	cost := Cost{Nominal: searchCost, Volatile: true}
	for _, run := range []struct {
		requests int
		takes    time.Duration
	}{{20, expensive}, {resends, commandCost}, {200, expensive}} {
		for range run.requests {
			m.put(cost, run.takes)
		}
	}
	for range 20 + resends {
		m.process()
	}
	if work := time.Duration(m.stage.Len()) * expensive; work > 2*WorkBudget {
		t.Errorf("%v of work is running after the resends, want at most %v", work, 2*WorkBudget)
	}
}
