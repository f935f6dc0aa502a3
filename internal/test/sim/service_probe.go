package sim

import (
	"slices"
	"time"

	"github.com/coordd/coordd/internal/service/policy"
	"github.com/coordd/coordd/pkg/raft"
)

// natsLost is how long probes must fail before a node considers NATS lost.
const natsLost = 2 * time.Second

// carried reports whether a node's NATS probe would succeed through enough other members' servers
// to form a quorum. A single-node cluster uses external NATS and probes itself through it.
func (w *world) carried(n *node) bool {
	others, need := policy.Probed(n.conf().Members, n.id)
	for i := range others {
		if o := w.byID[others[i].ID]; o != nil && o.awake() && w.bus.reaches(o) {
			need--
		}
	}
	return need <= 0 && w.bus.reaches(n)
}

// handOver transfers leadership to a member that reports that it can serve. The query travels over
// the peer network.
func (r *leadership) handOver(reason string, suitable func(*node) bool) (attempted bool) {
	n, w := r.n, r.n.w
	st := n.core.Status()
	members := n.handovers.Order(n.conf().Members, func(id raft.MemberID) bool {
		return slices.ContainsFunc(st.Peers, func(p raft.PeerStatus) bool { return p.ID == id && p.Match >= st.Commit })
	})
	successor := policy.Successor(members, n.id, func(m *raft.Member) bool {
		to := w.byID[m.ID]
		return to != nil && to.awake() && !w.net.blocked(n.id, m.ID) && w.carried(to) && suitable(to)
	})
	if successor == 0 {
		return false
	}
	n.handovers.Add(successor)
	err := n.core.TransferLeadership(successor, n.clock())
	w.note("node %d transfers leadership to %d %s: %v", n.id, successor, reason, err)
	if err == nil {
		w.operated("leadership transfer " + reason)
	}
	n.turn()
	return true
}
