package sim

import (
	"slices"
	"time"
)

// processFaults crash or freeze processes.
var processFaults = []fault{
	{"crash", 3, func(w *world, n *node) bool { return w.crashAll(2*time.Second, n) }},
	{"crash of the leader", 3, func(w *world, _ *node) bool { return w.crashAll(2*time.Second, w.leader()) }},
	{"crash of a majority", 1, func(w *world, _ *node) bool {
		return len(w.nodes) > 2 && w.crashAll(2*time.Second, w.some(len(w.nodes)/2+1)...)
	}},
	{"power cut", 1, func(w *world, _ *node) bool { return w.crashAll(time.Second, w.nodes...) }},
	{"crash loop", 1, func(w *world, n *node) bool {
		at := time.Duration(0)
		for range 3 + w.act.intn(5) {
			w.after(at, n.stop)
			w.after(at+w.between(time.Millisecond, 100*time.Millisecond), n.start)
			at += w.between(100*time.Millisecond, 500*time.Millisecond)
		}
		return true
	}},
	{"crash during startup", 1, func(w *world, n *node) bool {
		n.stop()
		at := w.between(time.Millisecond, 200*time.Millisecond)
		w.after(at, n.start)
		w.after(at+w.between(0, 20*time.Millisecond), n.stop)
		w.after(at+w.between(30*time.Millisecond, time.Second), n.start)
		return true
	}},
	{"freeze", 2, func(w *world, n *node) bool { return w.freezeAll(n) }},
	{"freeze of the leader", 2, func(w *world, _ *node) bool { return w.freezeAll(w.leader()) }},
	{"freeze of a majority", 1, func(w *world, _ *node) bool { return w.freezeAll(w.some(len(w.nodes)/2 + 1)...) }},
	{"rolling restart", 1, func(w *world, _ *node) bool { return w.roll() }},
	{"election timeouts changed", 1, func(w *world, _ *node) bool {
		if w.timeout == electionMin {
			w.timeout = 2 * electionMin
		} else {
			w.timeout = electionMin
		}
		return w.roll()
	}},
}

// some returns count nodes, starting at a random one.
func (w *world) some(count int) []*node {
	first := w.act.intn(len(w.nodes))
	return append(slices.Clone(w.nodes[first:]), w.nodes[:first]...)[:count]
}

// crashAll crashes the nodes and restarts each after a random delay.
func (w *world) crashAll(most time.Duration, nodes ...*node) bool {
	for _, n := range nodes {
		if n == nil {
			return false
		}
		n.restart(most)
	}
	return true
}

// roll performs a rolling restart. Nodes that are not reached before faults heal keep running.
func (w *world) roll() bool {
	at := time.Duration(0)
	for _, n := range w.nodes {
		w.after(at, func() {
			if w.faulty {
				n.stop()
			}
		})
		w.after(at+w.between(5*time.Millisecond, 300*time.Millisecond), n.start)
		at += w.between(200*time.Millisecond, time.Second)
	}
	return true
}

// freezeAll freezes each node for a random time, like SIGSTOP.
func (w *world) freezeAll(nodes ...*node) bool {
	for _, n := range nodes {
		if n == nil {
			return false
		}
		n.freeze()
		w.after(w.between(20*time.Millisecond, 1500*time.Millisecond), n.thawOf(n.life))
	}
	return true
}

// processConsequences are faults between two steps of a node's own activity.
var processConsequences = []string{
	"slow snapshot", "snapshot lost", "snapshot duplicated", "crash during a snapshot install", "crash between a snapshot and compaction",
}

// restart crashes a node and restarts it after a delay, sometimes so soon that its lease promises
// are still binding.
func (n *node) restart(most time.Duration) {
	n.stop()
	if n.w.chance(3) {
		most = 40 * time.Millisecond
	}
	n.w.after(n.w.between(5*time.Millisecond, most), n.start)
}

// freeze stops a process like SIGSTOP: its clock keeps running and incoming messages are queued.
func (n *node) freeze() {
	if n.core != nil {
		n.frozen = true
	}
}

// thawOf returns a function that thaws the node unless it has restarted since.
func (n *node) thawOf(life int) func() {
	return func() {
		if life == n.life {
			n.thaw()
		}
	}
}

func (n *node) thaw() {
	if n.core == nil || !n.frozen || n.held {
		return
	}
	n.frozen = false
	n.thaws++
	late := n.deferred
	n.deferred = nil
	for _, f := range late {
		n.whenAwake(f)
	}
}
