package sim

import (
	"encoding/binary"
	"slices"
	"time"

	replicated "github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/pipeline"
)

// acked is an acknowledged command and the position of its entry.
type acked struct {
	index, term uint64
	command     uint64
}

// pendingRead is a read that waits for its read index. floor is an index that was known to be
// committed when the read started.
type pendingRead struct {
	id    uint64
	floor uint64
	done  func(raft.ReadState) // optional
	// failed, if not nil, is called when the read fails.
	failed func()
}

// propose drives the client workload. It also occasionally proposes filler entries on a random
// node, which rejects them unless it is the leader.
func (w *world) propose() {
	if !w.decide(clientChain, w.opt.Pace.Client, w.propose) {
		return
	}
	if w.idle {
		return
	}
	if w.http != nil && w.chance(10) {
		w.http.act()
	}
	if isLeaseSeed(w.opt.Seed) {
		w.readAtLeaders()
	}
	if w.readers && w.chance(4) {
		w.readAnywhere()
	}
	if !w.chance(3) {
		w.use()
		return
	}
	n := w.anyNode()
	if l := w.leader(); l != nil && !w.chance(8) {
		n = l
	}
	if !n.awake() {
		return
	}
	switch w.act.intn(6) {
	case 0, 1:
		n.read()
	case 2:
		n.leaseRead()
	}
	burst := 1
	if w.chance(10) {
		burst = 1 + w.act.intn(40)
	}
	n.propose(burst)
}

func (n *node) propose(burst int) {
	var ps []raft.Proposal
	first := n.w.oracle.nextCommand
	for i := range burst {
		data := make([]byte, 8+n.w.act.intn(120))
		binary.BigEndian.PutUint64(data, first+uint64(i))
		ps = append(ps, raft.Proposal{Kind: raft.EntryCommand, Wall: n.wall(), Data: data})
	}
	index, term, err := n.core.Propose(ps, n.clock())
	if err == nil {
		n.w.oracle.nextCommand += uint64(burst)
		n.w.report.Proposals += burst
		for i := range burst {
			n.pending.Push(pipeline.Proposal[proposal]{Index: index + uint64(i), Term: term, Value: proposal{command: first + uint64(i)}})
		}
	}
	n.turn()
}

// proposal holds the actions to run when an entry proposed by this node is applied or lost.
type proposal struct {
	command    uint64         // ID of a filler entry
	leadership *leadership    // the proposer, or nil
	calls      []*message     // requests to respond to
	done       func(*outcome) // called with nil if the entry is lost
}

// acknowledge completes the proposal of an applied entry, if this node proposed it.
func (n *node) acknowledge(e *raft.Entry, res *replicated.Result) {
	rest, is := pipeline.Decided(e, n.deciding)
	if !is {
		return
	}
	p := n.deciding[0].Value
	n.deciding = rest
	if p.leadership != nil {
		p.leadership.applied(&p, e, res)
	} else {
		n.w.report.Acked++
	}
	n.w.oracle.acked = append(n.w.oracle.acked, acked{e.Index, e.Term, p.command})
	n.w.oracle.highestAck = max(n.w.oracle.highestAck, e.Index)
	n.lastAckAt = n.w.now
}

// lost abandons a proposal whose outcome this node will never learn.
func lost(p proposal) {
	if p.leadership != nil {
		p.leadership.lost(&p)
	}
}

func (n *node) read() { n.prove(pendingRead{floor: n.w.oracle.highestAck}) }

// prove requests a read index from the core.
func (n *node) prove(r pendingRead) {
	n.readID++
	r.id = n.readID
	n.reads = append(n.reads, r)
	n.core.ReadIndex(r.id, n.clock())
	n.turn()
}

// leaseRead performs a lease read, without a quorum round trip.
func (n *node) leaseRead() {
	until, ok := n.core.Lease(n.clock())
	if !ok || until <= n.clock() {
		return
	}
	n.w.operated("lease read")
	if !n.blind() && n.soft.Commit < n.w.oracle.highestAck {
		n.w.fail("stale lease on node %d: its commit index is %d, but %d was acknowledged", n.id, n.soft.Commit, n.w.oracle.highestAck)
	}
}

func (n *node) readDone(r raft.ReadState) {
	i := slices.IndexFunc(n.reads, func(p pendingRead) bool { return p.id == r.ID })
	if i < 0 {
		n.w.fail("node %d completes the unknown read %d", n.id, r.ID)
	}
	floor, done, failed := n.reads[i].floor, n.reads[i].done, n.reads[i].failed
	n.reads = slices.Delete(n.reads, i, i+1)
	if r.Err != nil {
		if failed != nil {
			failed()
		}
		return
	}
	n.w.report.Reads++
	if n.soft.Role != raft.Leader {
		n.w.operated("read through a follower")
	}
	if r.Index < floor {
		n.w.fail("stale read on node %d: index %d, but %d was committed before the request", n.id, r.Index, floor)
	}
	if done != nil {
		done(r)
	}
}

// operated counts an operation or an outcome.
func (w *world) operated(what string) { w.report.Ops[what]++ }

// ackedSince reports whether the node acknowledged a proposal after the given time.
func (n *node) ackedSince(at time.Duration) bool { return n.lastAckAt > at }
