package sim

import (
	"time"

	"github.com/coordd/coordd/internal/admit/backlog"
	replicated "github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/pkg/raft"
)

// From firstWorkQueueSeed on, commands pass a backlog.WorkQueue in every second run.
const firstWorkQueueSeed = 250

// The simulator has one namespace, so a session's ID selects its tenant in the work queue.
const slowTenant, fastTenant = "slow", "fast"

func (w *world) hasWorkQueues() bool {
	seed := w.opt.Seed
	return seed%FirstHTTPSeed >= firstWorkQueueSeed && seed%2 == 0 && !isGraySeed(seed)
}

// Cost describes the message to a backlog.WorkQueue.
func (m *message) Cost() *backlog.Cost { return &m.cost }

// awaitTurn enqueues a command once the work queue starts it. A tenant without a command in progress must
// not wait, whatever the other tenant does. Keepalives have a queue of their own in a real leader.
func (r *leadership) awaitTurn(received *message) {
	w := r.n.w
	if !w.hasWorkQueues() || received.cmd.Kind == replicated.KindSessionKeepalive {
		r.enqueue(received)
		return
	}
	m := *received // copied because it may be delivered twice, or to several leaders
	m.cost = backlog.NewCost([]replicated.Command{m.cmd}, m.Bytes(), 0)
	m.cost.Tenant = fastTenant
	if m.cmd.Session%2 == 0 {
		m.cost.Tenant = slowTenant
	}
	if r.work.Put(&m, r.n.clock()) {
		if m.cost.Tenant == fastTenant && r.inside[slowTenant] > 0 {
			w.operated("command overtook another tenant")
		}
		r.enter(&m)
		return
	}
	if r.inside[m.cost.Tenant] == 0 {
		w.fail("node %d delays a command of tenant %q, which has none in progress", r.n.id, m.cost.Tenant)
	}
	w.operated("command waited in the work queue")
	r.advanceQueue(m.cost.Tenant)
}

func (r *leadership) enter(m *message) {
	r.inside[m.cost.Tenant]++
	r.enqueue(m)
}

// leaveQueue records that commands were applied, rejected or lost.
func (r *leadership) leaveQueue(calls []*message) {
	for _, m := range calls {
		tenant := m.cost.Tenant
		if tenant == "" {
			continue
		}
		m.cost.Measured = 10 * time.Microsecond
		if tenant == slowTenant {
			m.cost.Measured = r.n.rnd.between(time.Millisecond, 2*backlog.WorkBudget)
		}
		r.inside[tenant]--
		r.work.Done(m)
		if r.n.leadership == r {
			r.advanceQueue(tenant)
		}
	}
}

func (r *leadership) advanceQueue(tenant string) {
	entered, overdue := r.work.Advance(tenant, r.n.clock())
	for _, m := range entered {
		r.enter(m)
	}
	r.reject(overdue, raft.ErrBusy)
}
