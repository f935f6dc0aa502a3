package sim

import (
	"time"

	"github.com/coordd/coordd/internal/raft/bootstrap"
	"github.com/coordd/coordd/pkg/raft"
)

// FirstJoinSeed is the first of a million seeds in which the static members also have join
// addresses, and name servers fail.
const FirstJoinSeed = 7_000_000

func isJoinSeed(seed uint64) bool { return seed >= FirstJoinSeed && seed < FirstJoinSeed+1_000_000 }

// joinOps lists the outcomes that must occur in a run of many join seeds.
var joinOps = []string{"bootstrap proceeds", "bootstrap waits", "bootstrap waits while a cluster exists", "bootstrap finds a cluster"}

// prober runs the bootstrap decision of one process, like the announcer in package node.
type prober struct {
	n   *node
	rnd stream
	// Until these times, the lookups of the SRV name and of the host names fail.
	srvDown, hostsDown time.Duration
}

// probesCluster reports whether a process that starts with r must probe before it bootstraps.
func (n *node) probesCluster(r *raft.Restored) bool {
	_, listed := (&raft.Configuration{Members: n.flags}).Member(n.id)
	return isJoinSeed(n.w.opt.Seed) && listed && r.Last == 0 && r.HardState.Vote == 0
}

// wipeStaticMember wipes a static member that has data, if the cluster can tolerate the loss. The
// ordinary faults rarely wipe all static members.
func (w *world) wipeStaticMember() bool {
	n := w.byID[w.static[w.act.intn(len(w.static))].ID]
	return n.disk.peak > 0 && !n.held && w.wipe(n)
}

// startProbing starts the rounds of a new process, often while its name server fails.
func (n *node) startProbing() {
	w := n.w
	p := &prober{n: n, rnd: newStream(w.opt.Seed, "probe", uint64(n.id)<<48|w.born[n.id]<<24|uint64(n.life))}
	if p.rnd.chance(2) {
		p.srvDown = w.now + p.rnd.between(0, time.Second)
	}
	if p.rnd.chance(2) {
		p.hostsDown = w.now + p.rnd.between(0, time.Second)
	}
	n.later(0, p.round)
}

// round probes the addresses of all present and future members, and applies the decision.
func (p *prober) round() {
	n, w := p.n, p.n.w
	if n.log.last() > 0 {
		return
	}
	round := bootstrap.Round{PeersResponded: len(n.core.Status().Awaited) == 0, DiscoveryFailed: w.faulty && w.now < p.srvDown}
	for id := raft.MemberID(1); id <= maxID && !round.DiscoveryFailed; id++ {
		round.Results = append(round.Results, p.probe(id))
	}
	decision := round.Decide()
	exists := len(w.oracle.committed) > 0
	switch {
	case decision == bootstrap.Proceed && exists:
		w.fail("node %d may bootstrap although a cluster has committed entries: %+v", n.id, round)
	case decision == bootstrap.Proceed:
		w.operated("bootstrap proceeds")
	case decision == bootstrap.Join:
		w.operated("bootstrap finds a cluster")
	case exists:
		w.operated("bootstrap waits while a cluster exists")
	default:
		w.operated("bootstrap waits")
	}
	n.later(p.rnd.between(time.Millisecond, 20*time.Millisecond), func() {
		n.core.HoldBootstrap(decision != bootstrap.Proceed, n.clock())
		n.turn()
		if decision != bootstrap.Join {
			n.later(n.timeout/2, p.round)
		}
	})
}

// probe returns the result of a join request to a member's address. A crash stops the whole host,
// so the request times out. Only an address without a node has no DNS record.
func (p *prober) probe(id raft.MemberID) bootstrap.Result {
	w, to := p.n.w, p.n.w.byID[id]
	switch {
	case to == p.n:
		return bootstrap.Absent
	case w.faulty && w.now < p.hostsDown:
		return bootstrap.Unknown
	case to == nil || to.gone:
		return bootstrap.Absent
	case !to.awake() || w.net.blocked(p.n.id, id) || w.net.blocked(id, p.n.id):
		return bootstrap.Unknown
	case to.log.last() > 0 || to.disk.peak > 0:
		return bootstrap.Exists
	}
	return bootstrap.Absent
}
