package sim

import (
	"time"

	"github.com/coordd/coordd/internal/service/policy"
	"github.com/coordd/coordd/pkg/raft"
)

// natsLost is for how long a node is without an answered probe when NATS counts as lost.
const natsLost = 2 * time.Second

// carried reports whether a probe through the servers of the other members would come back to a node, from as many as
// make a majority with it. Who is alone has an outside NATS, and probes itself through that.
func (w *world) carried(n *node) bool {
	others, need := policy.Probed(n.conf().Members, n.id)
	for i := range others {
		if o := w.byID[others[i].ID]; o != nil && o.awake() && w.bus.reaches(o) {
			need--
		}
	}
	return need <= 0 && w.bus.reaches(n)
}

// handOver gives the leadership to a member that says of itself that it can serve; the peers' network carries the
// question.
func (r *leadership) handOver() {
	n, w := r.n, r.n.w
	successor := policy.Successor(n.conf().Members, n.id, func(m *raft.Member) bool {
		to := w.byID[m.ID]
		return to != nil && to.awake() && !w.net.blocked(n.id, m.ID) && w.carried(to)
	})
	if successor == 0 {
		return
	}
	err := n.core.TransferLeadership(successor, n.clock())
	w.note("node %d hands over to %d, which NATS reaches: %v", n.id, successor, err)
	if err == nil {
		w.operated("hand-over without NATS")
	}
	n.turn()
}
