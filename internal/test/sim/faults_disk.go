package sim

import (
	"slices"
	"time"

	"github.com/coordd/coordd/pkg/raft"
)

// diskFaults affect disks and data directories.
var diskFaults = slices.Concat([]fault{
	{"slow disk", 1, func(w *world, n *node) bool {
		n.disk.slow = 3 + w.act.intn(60)
		w.after(w.between(100*time.Millisecond, 3*time.Second), func() { n.disk.slow = 0 })
		return true
	}},
	{"disk stall", 1, func(w *world, n *node) bool { return n.stall(w.chance(2)) }},
	{"stall of the leader's disk", 1, func(w *world, n *node) bool {
		l := w.leader()
		return l != nil && l.stall(!w.chance(3))
	}},
	{"full disk", 1, func(w *world, n *node) bool {
		if !n.awake() {
			return false
		}
		n.disk.full = true
		n.suspendCampaigns(w.between(0, 50*time.Millisecond))
		w.after(w.between(100*time.Millisecond, 3*time.Second), n.resumeCampaigns)
		return true
	}},
	{"sync error", 1, func(w *world, n *node) bool {
		if n.awake() {
			n.disk.failing = true
		}
		return n.disk.failing
	}},
	{"wiped directory", 1, (*world).wipe},
}, damages)

// diskConsequences arise from the nodes' own activity.
var diskConsequences = []string{
	"failed sync ends the process", "crash before an install is durable", "torn slot", "torn snapshot", "crash between the parts of a batch",
	"crash with only the slot durable", "crash with only the WAL write durable", "crash in a batch that truncates the log",
	"torn WAL write", "WAL full", "crash before the WAL is drained to the log",
	"crash before old entries are removed", "crash while recovering",
	"mark written to the WAL", "batch waits for an overdue mark", "slot waits for a mark write",
	"crash in a superseded mark write",
}

// stall blocks all writes for a while. If aside is set, the node detects the stall after a delay,
// as the daemon does.
func (n *node) stall(aside bool) bool {
	w := n.w
	n.disk.stalled = true
	if aside {
		n.suspendCampaigns(w.between(0, 200*time.Millisecond))
	}
	w.after(w.between(20*time.Millisecond, time.Second), n.resumeCampaigns)
	return true
}

// suspendCampaigns mirrors the daemon's reaction to a stalled or full disk: a leader steps down,
// and the node does not campaign until the disk is healthy again (rule 13).
func (n *node) suspendCampaigns(after time.Duration) {
	n.later(after, func() {
		if !n.disk.stalled && !n.disk.full {
			return
		}
		n.w.operated("campaigns suspended by a disk fault")
		n.campaignsSuspended = true
		n.core.SetStandby(true, n.clock())
		n.turn()
		if n.soft.Role == raft.Leader {
			n.w.operated("step down")
			n.core.StepDown(n.clock())
			n.turn()
		}
	})
}

func (n *node) resumeCampaigns() {
	if n.held {
		return
	}
	n.disk.stalled, n.disk.full = false, false
	n.whenAwake(func() {
		if n.campaignsSuspended {
			n.campaignsSuspended = false
			n.core.SetStandby(false, n.clock())
			n.turn()
		}
	})
}

// failSync terminates the process, because a failed fsync is never retried (rule 14). As after a
// crash, the write in flight may or may not be durable.
func (n *node) failSync() {
	w := n.w
	w.happened("failed sync ends the process")
	after := n.disk.rnd.between(20*time.Millisecond, 2*time.Second)
	n.stop()
	w.after(after, n.start)
}

// wipe replaces a node's directory with an empty one, as a fresh volume would. The new node starts
// with the old flags or none, and its vote must not cause the loss of entries that the old node
// acknowledged.
func (w *world) wipe(n *node) bool {
	if !w.mayLose(n) {
		return false
	}
	fresh := w.newNode(n.id, w.oldFlags())
	w.note("node %d is wiped", n.id)
	w.after(w.between(20*time.Millisecond, time.Second), fresh.start)
	return true
}

// oldFlags returns the members that a wiped node starts with, usually the unchanged bootstrap list.
// A node whose list contains only itself would bootstrap a new cluster, which the real transport's
// handshake isolates; in the simulator it joins instead, unless it has join addresses to probe.
func (w *world) oldFlags() []raft.Member {
	if len(w.static) == 1 && !isJoinSeed(w.opt.Seed) || w.chance(3) {
		return nil
	}
	return w.static
}
