package sim

import (
	"time"

	"github.com/coordd/coordd/pkg/raft"
)

// FirstLeaseSeed is the first of a million seeds in which leaders serve reads under their lease.
const FirstLeaseSeed = 4_000_000

func isLeaseSeed(seed uint64) bool { return seed >= FirstLeaseSeed && seed < FirstLeaseSeed+1_000_000 }

// leaseOps lists the outcomes that must occur in a run of many lease seeds.
var leaseOps = []string{"client read under a lease", "lease read waits for entries", "lease read falls back", "lease read stale after a clock fault"}

// leaseFaults replace a leader without its knowledge, as quickly as the rules allow. The leader
// stays reachable for clients.
var leaseFaults = []fault{
	{"leader receives nothing after a transfer", 4, func(w *world, _ *node) bool {
		l := w.leader()
		if l == nil || l.core.TransferLeadership(0, l.clock()) != nil {
			return false
		}
		w.cutRoutes(func(_, to raft.MemberID) bool { return to == l.id }, w.aWhile())
		l.turn()
		return true
	}},
	{"leader isolated and reported as disconnected", 4, func(w *world, _ *node) bool {
		l := w.leader()
		if !w.isolate(l) {
			return false
		}
		w.reportToAll(l, false)
		return true
	}},
	{"leader isolated while its followers restart", 2, func(w *world, _ *node) bool {
		l := w.leader()
		if !w.isolate(l) {
			return false
		}
		for _, n := range w.nodes {
			if n != l {
				n.restart(10 * time.Millisecond)
			}
		}
		return true
	}},
	{"leader steps down", 2, func(w *world, _ *node) bool {
		l := w.leader()
		if l == nil {
			return false
		}
		l.core.StepDown(l.clock())
		l.turn()
		return true
	}},
	{"leader partitioned from the voters only", 6, func(w *world, _ *node) bool {
		l := w.leader()
		if l == nil {
			return false
		}
		var side [maxID + 1]bool
		for _, id := range l.conf().Voters() {
			side[id] = id != l.id
		}
		return w.split(side)
	}},
}

// readAtLeaders makes a client read from every node that acts as leader, and checks the lease of
// leaders that do not serve clients yet. The client reads a sequence, because this many concurrent
// reads of a lock would make the check of its history too slow.
func (w *world) readAtLeaders() {
	c, q := w.anyClient(), query{sequence: sequences[w.act.intn(len(sequences))].name}
	c.later(0, func() { c.read(q) })
	for _, n := range w.nodes {
		if n.awake() {
			n.leaseIndex()
		}
	}
}

// leaseIndex returns the index of a lease read, as package node does, and checks that the index
// covers every committed entry (rule 23). A read that is stale because a clock has exceeded the
// drift bound or was paused is only counted.
func (n *node) leaseIndex() (index uint64, ok bool) {
	w := n.w
	switch committed := uint64(len(w.oracle.committed)); {
	case !n.leased():
		return 0, false
	case n.soft.Commit >= committed:
		return n.soft.Commit, true
	case !n.blind():
		w.fail("node %d serves a lease read at %d, but %d is committed", n.id, n.soft.Commit, committed)
	}
	w.operated("lease read stale after a clock fault")
	return 0, false
}

// readUnderLease serves a read without a heartbeat round, and reports whether it could. As in the
// service, the reads of jobs and gateways never use the lease.
func (n *node) readUnderLease(m *message) bool {
	w, q := n.w, m.read
	if !isLeaseSeed(w.opt.Seed) || q.job != nil || q.view != nil || q.atLeast != 0 {
		return false
	}
	index, ok := n.leaseIndex()
	if !ok {
		w.operated("lease read falls back")
		return false
	}
	w.operated("client read under a lease")
	if index > n.machine.applied {
		w.operated("lease read waits for entries")
	}
	n.indexedReads = append(n.indexedReads, indexedRead{index, m})
	n.serveIndexedReads()
	return true
}
