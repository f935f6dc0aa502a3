package sim

import "github.com/coordd/coordd/pkg/raft"

// mayLose reports whether the cluster can tolerate losing everything that n has acknowledged,
// regardless of which pending configuration takes effect.
func (w *world) mayLose(n *node) bool {
	if w.lastOfTheFirst(n) && !isJoinSeed(w.opt.Seed) { // join addresses reveal the later members
		return false
	}
	for _, c := range w.oracle.open {
		if !w.survives(&c.conf, n) {
			return false
		}
	}
	return w.survives(&w.oracle.active().conf, n)
}

// lastOfTheFirst reports whether n is the only static member with any data. If it were lost, the
// others, all uninitialized and started with the bootstrap flags, would correctly bootstrap a new
// cluster.
func (w *world) lastOfTheFirst(n *node) bool {
	first := false
	for i := range w.static {
		o := w.byID[w.static[i].ID]
		if first = first || o == n; o != n && o.disk.peak > 0 {
			return false
		}
	}
	return first && len(w.static) > 1 // a sole static member joins instead; see oldFlags
}

// survives reports whether the voters of c that have lost no data and are eligible to lead form a
// quorum without the given node. It assumes that lost and standby learners awaiting promotion
// become voters.
func (w *world) survives(c *raft.Configuration, without *node) bool {
	voters, sound := 0, 0
	for i := range c.Members {
		m := &c.Members[i]
		n := w.byID[m.ID]
		lost := w.lost(m) || (n != nil && n == without)
		if m.Learner && !(m.Promote && (m.Standby || (lost && !m.Incarnation.IsZero()))) {
			continue
		}
		voters++
		if !lost && !m.Standby && !w.uninitialized(m) {
			sound++
		}
	}
	return sound > voters/2
}

// lost reports whether a member may have lost acknowledged data.
func (w *world) lost(m *raft.Member) bool {
	n := w.byID[m.ID]
	return n == nil || n.disk.mark != nil || n.openErr != nil || n.incarnation == m.Former || (!m.Incarnation.IsZero() && m.Incarnation != n.incarnation)
}

// uninitialized reports whether a member cannot tell itself from a wiped one. It cannot vote until it
// has a stored vote, or a leader has replicated the configuration that records its incarnation.
func (w *world) uninitialized(m *raft.Member) bool {
	n := w.byID[m.ID]
	if n == nil || n.disk.peak == 0 {
		return true
	}
	for _, c := range w.oracle.configs {
		if c.index <= n.disk.peak && memberOf(&c.conf, m.ID).Incarnation == n.incarnation {
			return false
		}
	}
	return n.disk.hard.Vote == 0
}
