package policy

import (
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/coordd/coordd/internal/base/fair"
)

type gateCall struct {
	cost    Cost
	takes   time.Duration
	arrived time.Duration
}

func (c *gateCall) Cost() *Cost { return &c.cost }

// gateModel is a Gate in front of one first-in, first-out stage, in virtual time.
type gateModel struct {
	gate    Gate[*gateCall]
	stage   fair.FIFO[*gateCall]
	now     time.Duration
	overdue []*gateCall
}

func (m *gateModel) put(cost Cost, takes time.Duration) *gateCall {
	c := &gateCall{cost: cost, takes: takes, arrived: m.now}
	if m.gate.Put(c, m.now) {
		m.stage.Push(c)
	} else {
		m.advance(cost.Tenant)
	}
	return c
}

func (m *gateModel) advance(tenant string) {
	entered, overdue := m.gate.Advance(tenant, m.now)
	m.stage.Push(entered...)
	m.overdue = append(m.overdue, overdue...)
}

func (m *gateModel) process() *gateCall {
	c := m.stage.Pop()
	m.now += c.takes
	c.cost.Measured = c.takes
	m.gate.Done(c)
	m.advance(c.cost.Tenant)
	return c
}

// Whatever the floods cost, a quiet tenant waits for a bounded time. The gate passes or rejects
// every request, keeps each tenant's order, and forgets idle tenants.
func TestGateBoundsTheWaitOfAQuietTenant(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var m gateModel
		floods := rapid.IntRange(1, 3).Draw(t, "floods")
		sent := 0
		longest := 2 * GateBudget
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
		if processed+len(m.overdue) != sent || len(m.gate.tenants) > 0 || m.gate.inside.Total() != 0 {
			t.Fatalf("the gate passed %d and rejected %d of %d requests, and kept %d tenants, want all and none",
				processed, len(m.overdue), sent, len(m.gate.tenants))
		}
	})
}

func TestGateShedsByAgeAndKeepsOrder(t *testing.T) {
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
		var m gateModel
		var calls []*gateCall
		for range c.requests {
			calls = append(calls, m.put(Cost{Tenant: "a", Nominal: commandCost, Upkeep: c.upkeep}, c.takes))
		}
		for next := 0; m.stage.Len() > 0; next++ {
			for processed := m.process(); calls[next] != processed; {
				next++ // panics if a request has overtaken another
			}
		}
		if shed := len(m.overdue) > 0; shed != c.shed {
			t.Errorf("%s: the gate rejected %d requests, want rejections: %t", c.name, len(m.overdue), c.shed)
		}
	}
}

// A commit between distant members takes long, but costs no processing time.
func TestGateOpensForCheapRequests(t *testing.T) {
	for _, cost := range []Cost{{Nominal: commandCost}, {Nominal: searchCost, Volatile: true}} {
		var m gateModel
		for range 50_000 {
			m.put(cost, commandCost)
		}
		for range 2000 {
			m.process()
		}
		if got, want := m.stage.Len(), int(GateBudget/cost.Nominal)*9/10; got < want {
			t.Errorf("%d requests like %+v are inside, want at least %d", got, cost, want)
		}
	}
}

func TestGateRemembersExpensiveRequestsDuringCheapResends(t *testing.T) {
	const expensive, resends = 10 * time.Millisecond, 2000
	var m gateModel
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
	if work := time.Duration(m.stage.Len()) * expensive; work > 2*GateBudget {
		t.Errorf("%v of work is inside after the resends, want at most %v", work, 2*GateBudget)
	}
}
