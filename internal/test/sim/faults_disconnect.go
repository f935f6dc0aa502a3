package sim

import (
	"time"

	"github.com/coordd/coordd/pkg/raft"
)

// firstDisconnectSeed is the first seed of each million in which transports report closed
// connections. One later seed in five has no reports, like a custom transport.
const firstDisconnectSeed = 100

// disconnects models the transports' reports of opened and closed connections. It has its own
// random stream, so that it does not affect seeds without reports.
type disconnects struct {
	on  bool
	rnd stream
	old [maxID + 1]bool // members that run a release without the reports
}

// disconnectFaults report the connections of a running process as closed.
var disconnectFaults = []fault{
	{"wrong disconnect report", 2, func(w *world, n *node) bool { return w.misreport(n) }},
	{"wrong disconnect report about the leader", 3, func(w *world, _ *node) bool { return w.misreport(w.leader()) }},
}

// chooseDisconnects decides whether this seed has reports, and which members ignore them.
func (w *world) chooseDisconnects() {
	d := &w.disconnects
	d.on = (w.opt.Seed%FirstHTTPSeed >= firstDisconnectSeed || isLeaseSeed(w.opt.Seed)) && w.opt.Seed%5 != 3
	d.rnd = newStream(w.opt.Seed, "disconnects", 0)
	if mixed := d.rnd.chance(4); mixed {
		for i := range d.old {
			d.old[i] = d.rnd.chance(2)
		}
	}
}

// reportConnection reports the state of from's connection to another node after d. Some reports are
// late, so they can also arrive out of order.
func (w *world) reportConnection(from, to *node, connected bool, d time.Duration) {
	if !w.disconnects.on || from == to || w.disconnects.old[to.id] {
		return
	}
	rnd := &w.disconnects.rnd
	if d += rnd.between(50*time.Microsecond, goodNetwork); rnd.chance(8) {
		d += rnd.between(0, 2*electionMax)
	}
	to.later(d, func() {
		w.note("node %d: connection from %d is open: %v", to.id, from.id, connected)
		if !connected && to.soft.Leader == from.id {
			w.operated("leader reported as disconnected")
		}
		to.core.SetConnected(from.id, connected, to.clock())
		to.turn()
	})
}

// reportToAll reports the state of n's connections to all other nodes.
func (w *world) reportToAll(n *node, connected bool) {
	for _, to := range w.nodes {
		w.reportConnection(n, to, connected, 0)
	}
}

// reportCrash closes the connections of a crashed process, unless its host lost power.
func (w *world) reportCrash(n *node) {
	if !w.disconnects.rnd.chance(4) {
		w.reportToAll(n, false)
	}
}

// reportReset reports that a connection has closed and, usually, that it has reopened.
func (w *world) reportReset(from, to *node) {
	w.reportConnection(from, to, false, 0)
	if rnd := &w.disconnects.rnd; !rnd.chance(4) {
		w.reportConnection(from, to, true, rnd.between(0, electionMax))
	}
}

// misreport reports all connections of n as reset, although they still deliver messages.
func (w *world) misreport(n *node) bool {
	if n == nil {
		return false
	}
	for _, to := range w.nodes {
		w.reportReset(n, to)
	}
	return true
}

// recordPromise notes the promise that a message from the current leader has renewed.
func (n *node) recordPromise(m *raft.Message) {
	if m.From == n.soft.Leader && m.Term == n.soft.Term && (m.Type == raft.MsgAppend || m.Type == raft.MsgHeartbeat) {
		n.promisedUntil = max(n.promisedUntil, n.clock()+n.timeout)
	}
}

// checkPromiseKept checks that a node neither requests nor grants a pre-vote while its promise to a
// leader is binding (rules 18 and 21). Only a leadership transfer skips the pre-vote.
func (n *node) checkPromiseKept(m *raft.Message) {
	takesPart := m.Type == raft.MsgPreVote || m.Type == raft.MsgPreVoteResp && !m.Reject
	if left := n.promisedUntil - n.clock(); takesPart && left > 0 && n.soft.Role != raft.Leader {
		n.w.fail("node %d sends %s to %d although its promise lasts another %v", n.id, m.Type, m.To, left)
	}
}
