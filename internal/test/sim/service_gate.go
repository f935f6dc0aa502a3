package sim

import (
	"time"

	replicated "github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/service/policy"
	"github.com/coordd/coordd/pkg/raft"
)

// From firstGateSeed on, commands pass a policy.Gate in every second run.
const firstGateSeed = 250

// The simulator has one namespace, so a session's ID selects its tenant at the gate.
const slowTenant, fastTenant = "slow", "fast"

func (w *world) hasGates() bool {
	seed := w.opt.Seed
	return seed%FirstHTTPSeed >= firstGateSeed && seed%2 == 0 && !isGraySeed(seed)
}

// Cost describes the message to a policy.Gate.
func (m *message) Cost() *policy.Cost { return &m.cost }

// passGate enqueues a command once the gate admits it. A tenant without a command in progress must
// not wait, whatever the other tenant does. Keepalives have a gate of their own in a real leader.
func (r *leadership) passGate(received *message) {
	w := r.n.w
	if !w.hasGates() || received.cmd.Kind == replicated.KindSessionKeepalive {
		r.enqueue(received)
		return
	}
	m := *received // copied because it may be delivered twice, or to several leaders
	m.cost = policy.NewCost([]replicated.Command{m.cmd}, m.Bytes(), 0)
	m.cost.Tenant = fastTenant
	if m.cmd.Session%2 == 0 {
		m.cost.Tenant = slowTenant
	}
	if r.gate.Put(&m, r.n.clock()) {
		if m.cost.Tenant == fastTenant && r.inside[slowTenant] > 0 {
			w.operated("command overtook another tenant")
		}
		r.enter(&m)
		return
	}
	if r.inside[m.cost.Tenant] == 0 {
		w.fail("node %d delays a command of tenant %q, which has none in progress", r.n.id, m.cost.Tenant)
	}
	w.operated("command waited at the gate")
	r.advanceGate(m.cost.Tenant)
}

func (r *leadership) enter(m *message) {
	r.inside[m.cost.Tenant]++
	r.enqueue(m)
}

// leaveGate records that commands were applied, rejected or lost.
func (r *leadership) leaveGate(calls []*message) {
	for _, m := range calls {
		tenant := m.cost.Tenant
		if tenant == "" {
			continue
		}
		m.cost.Measured = 10 * time.Microsecond
		if tenant == slowTenant {
			m.cost.Measured = r.n.rnd.between(time.Millisecond, 2*policy.GateBudget)
		}
		r.inside[tenant]--
		r.gate.Done(m)
		if r.n.leadership == r {
			r.advanceGate(tenant)
		}
	}
}

func (r *leadership) advanceGate(tenant string) {
	entered, overdue := r.gate.Advance(tenant, r.n.clock())
	for _, m := range entered {
		r.enter(m)
	}
	r.reject(overdue, raft.ErrBusy)
}
