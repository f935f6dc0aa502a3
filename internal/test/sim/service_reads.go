package sim

import (
	"slices"
	"time"

	"github.com/coordd/coordd/internal/service/policy"
	"github.com/coordd/coordd/pkg/raft"
)

// readTimeout limits how long a read may wait and how long the leader may be silent.
const readTimeout = electionMax

// rejections names the decisions that make a client retry on another node.
var rejections = map[policy.ReadDecision]string{
	policy.ReadRemoved:    "read rejected: removed",
	policy.ReadRecovering: "read rejected: recovering",
	policy.ReadCutOff:     "read rejected: partitioned",
	policy.ReadLagging:    "read rejected: lagging",
}

// localRead is a read that a node, leader or follower, serves from its own state.
type localRead struct {
	atLeast   uint64 // 0 for a linearizable read
	done      func(policy.ReadDecision)
	came      time.Duration // arrival time on the node's clock
	committed uint64        // global commit index on arrival
}

// reading is the per-process state for local reads.
type reading struct {
	readers        policy.Readers[*localRead]
	heard          time.Duration // node time of the leader's last message
	timed          bool          // a check for expired reads is scheduled
	barrierPending bool          // a read barrier is in flight
	index          uint64        // index that the barrier waits for; 0 if not known yet
	open           []*localRead  // the checker's list of undecided reads, oldest first
}

// recordLeaderMessage records when the core last received a message from the leader.
func (n *node) recordLeaderMessage(m *raft.Message) {
	if m.From == n.soft.Leader && (m.Type == raft.MsgAppend || m.Type == raft.MsgHeartbeat) {
		n.reading.heard = n.clock()
	}
}

func (n *node) readStanding() policy.NodeState {
	s := policy.NodeState{Removed: n.soft.Removed, Recovering: n.soft.Recovering || n.soft.Blank, HasLeader: n.soft.Leader != 0,
		Commit: n.soft.Commit, Applied: n.machine.applied}
	if s.HasLeader && n.soft.Role != raft.Leader {
		s.Silence = n.clock() - n.reading.heard
	}
	return s
}

// serveRead serves or rejects a client's read.
func (n *node) serveRead(m *message) {
	if policy.AdmitRead(n.readStanding(), m.read.atLeast, readTimeout) == policy.ReadWait && n.readUnderLease(m) {
		return
	}
	n.admitRead(m.read.atLeast, func(v policy.ReadDecision) {
		switch v {
		case policy.ReadServe:
			n.serveQuery(m)
		case policy.ReadFuture:
			n.w.bus.respond(n.w, n, m, &response{})
		default:
			n.w.bus.respond(n.w, n, m, &response{status: elsewhere})
		}
	})
}

// admitRead admits a read and calls done with the final decision.
func (n *node) admitRead(atLeast uint64, done func(policy.ReadDecision)) {
	g, s := &n.reading, n.readStanding()
	r := &localRead{atLeast, done, n.clock(), uint64(len(n.w.oracle.committed))}
	g.open = append(g.open, r)
	v := policy.AdmitRead(s, atLeast, readTimeout)
	n.checkAdmission(s, v)
	if v != policy.ReadWait {
		n.endRead(r, v)
		return
	}
	g.readers.Put(r, r.came)
	if !g.timed {
		n.expireReads()
	}
	n.beginBarrier()
}

// beginBarrier requests a read index from the core if any reads are waiting.
func (n *node) beginBarrier() {
	g := &n.reading
	if !g.readers.Begin() {
		return
	}
	if g.barrierPending {
		n.w.fail("node %d requests a second barrier while one is in flight", n.id)
	}
	g.barrierPending = true
	n.prove(pendingRead{floor: uint64(len(n.w.oracle.committed)), failed: func() { n.endBarrier(false) }, done: func(r raft.ReadState) {
		if g.index = r.Index; g.index > n.machine.applied {
			n.w.operated("barrier waits for entries")
		}
		n.passBarrier()
	}})
}

// passBarrier completes the barrier once its index is applied.
func (n *node) passBarrier() {
	if g := &n.reading; g.index != 0 && g.index <= n.machine.applied {
		n.endBarrier(true)
	}
}

func (n *node) endBarrier(passed bool) {
	g := &n.reading
	g.barrierPending, g.index = false, 0
	reads := g.readers.End()
	if passed && len(reads) > 1 {
		n.w.operated("reads share a barrier")
	}
	for _, r := range reads {
		v := policy.ReadCutOff
		if passed {
			v = policy.AfterBarrier(n.machine.applied, r.atLeast)
		}
		n.endRead(r, v)
	}
	n.later(time.Microsecond, n.beginBarrier) // not during the core's turn
}

// expireReads rejects reads that have timed out and schedules the next check.
func (n *node) expireReads() {
	g, now := &n.reading, n.clock()
	late, again := g.readers.Expire(now, readTimeout)
	for _, r := range late {
		n.endRead(r, policy.ReadLagging)
	}
	if len(g.open) > 0 && (again <= 0 || now+again > g.open[0].came+readTimeout) {
		n.w.fail("node %d lets a read wait for more than %v", n.id, readTimeout)
	}
	if g.timed = again > 0; g.timed {
		n.later(n.virtual(again), n.expireReads)
	}
}

// checkAdmission checks that a node whose state may be stale rejects reads immediately.
func (n *node) checkAdmission(s policy.NodeState, v policy.ReadDecision) {
	switch {
	case s.Removed && v != policy.ReadRemoved:
		n.w.fail("node %d was removed but does not report that to a reader", n.id)
	case rejections[v] != "":
	case s.Recovering:
		n.w.fail("node %d admits a read while recovering its log", n.id)
	case !s.HasLeader:
		n.w.fail("node %d admits a read without a leader", n.id)
	case s.Silence > readTimeout:
		n.w.fail("node %d admits a read after %v without a message from its leader", n.id, s.Silence)
	}
}

// endRead checks the final decision on a read against the global commit index, and carries it out.
func (n *node) endRead(r *localRead, v policy.ReadDecision) {
	w, g, at := n.w, &n.reading, n.machine.applied
	i := slices.Index(g.open, r)
	switch {
	case i < 0:
		w.fail("node %d responds to a read twice", n.id)
	case rejections[v] != "":
		w.operated(rejections[v])
	case v == policy.ReadFuture && r.atLeast <= r.committed:
		w.fail("node %d rejects %d as a future index, but %d was committed before the request", n.id, r.atLeast, r.committed)
	case v == policy.ReadFuture:
		w.operated("read rejected: future index")
	case at < r.atLeast:
		w.fail("node %d reads at %d, but the request required at least %d", n.id, at, r.atLeast)
	case r.atLeast == 0 && at < r.committed:
		w.fail("node %d reads at %d, but %d was committed before the request", n.id, at, r.committed)
	case n.soft.Role != raft.Leader:
		w.operated("read served by a follower")
	}
	g.open = slices.Delete(g.open, i, i+1)
	r.done(v)
}

// readEverywhere checks that each member serves a linearizable read during the idle phase. A stuck
// barrier would block a node's reads forever.
func (w *world) readEverywhere() {
	for _, m := range w.leader().conf().Members {
		n, last := w.byID[m.ID], policy.ReadWait
		n.admitRead(0, func(v policy.ReadDecision) { last = v })
		w.after(idleTime, func() {
			if last != policy.ReadServe {
				w.fail("healthy member %d serves no read (%s); %s", n.id, rejections[last], w.describe())
			}
		})
	}
}
