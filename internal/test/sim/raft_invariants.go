package sim

import (
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
)

// checkState checks the core's soft state against the previous one.
func (n *node) checkState(s raft.SoftState) {
	w, old, last := n.w, n.soft, n.log.last()
	switch {
	case s.Term < old.Term:
		w.fail("node %d: the term went back from %d to %d", n.id, old.Term, s.Term)
	case s.Commit < old.Commit:
		w.fail("node %d: the commit index went back from %d to %d", n.id, old.Commit, s.Commit)
	case s.Last != last:
		w.fail("node %d reports last index %d; want %d", n.id, s.Last, last)
	case s.Commit > s.Last || n.handed > s.Commit || n.machine.applied > n.handed || n.log.base > s.Commit:
		w.fail("node %d has inconsistent indexes: base %d, applied %d, delivered %d, committed %d, last %d", n.id, n.log.base, n.machine.applied, n.handed, s.Commit, s.Last)
	case n.disk.snap != nil && n.disk.snap.meta.Index < n.disk.base:
		w.fail("node %d: its log on disk starts after %d, but its snapshot is at %d", n.id, n.disk.base, n.disk.snap.meta.Index)
	case s.ConfigIndex != n.inEffect().index:
		w.fail("node %d uses the configuration at %d; the last one in its log is at %d", n.id, s.ConfigIndex, n.inEffect().index)
	}
	n.soft = s
	if s.Contacts != old.Contacts {
		n.noteContacts()
	}
	if s.Role == raft.Leader && (old.Role != raft.Leader || old.Term != s.Term) {
		w.oracle.elected(w, n, n.electedBy(), old.Commit)
	}
	w.oracle.commitTo(w, n, old.Commit, s.Commit)
	for _, c := range n.unchecked {
		w.oracle.checkChange(w, n, c)
	}
	n.unchecked = nil
	if s.Role == raft.Leader && n.inEffect().index <= s.Commit && !votes(memberOf(n.conf(), n.id)) {
		w.fail("node %d remains leader although it is not a voter in the committed configuration at %d", n.id, n.inEffect().index)
	}
	if n.uncommittedConfigs() > 1 {
		w.fail("node %d has two uncommitted configurations in its log", n.id)
	}
}

// electedBy returns the configuration under which a leader was elected, ignoring those it appended
// since.
func (n *node) electedBy() *configEntry {
	for i := len(n.configs) - 1; i > 0; i-- {
		if n.configs[i].term < n.soft.Term {
			return n.configs[i]
		}
	}
	return n.configs[0]
}

func (n *node) uncommittedConfigs() (count int) {
	known := uint64(len(n.w.oracle.committed))
	for _, c := range n.configs {
		if c.index > known || (c.index > 0 && n.w.oracle.committed[c.index-1].term != c.term) {
			count++
		}
	}
	return count
}

// checkMachine checks that the state at the applied index is the same on all nodes.
func (n *node) checkMachine() {
	m, t := &n.machine, n.w.oracle
	if m.applied > uint64(len(t.committed)) || t.committed[m.applied-1].term != m.term || t.committed[m.applied-1].state != m.state {
		n.w.fail("node %d applies %d/%d, which differs from the committed entry or state", n.id, m.applied, m.term)
	}
}

// checkInstall checks a snapshot that replaces the log.
func (n *node) checkInstall(b *raft.AppendBatch) {
	w, s := n.w, b.Snapshot
	switch {
	case s.Index > uint64(len(w.oracle.committed)) || w.oracle.committed[s.Index-1].term != s.Term:
		w.fail("node %d installs a snapshot at %d/%d, which is not committed", n.id, s.Index, s.Term)
	case s.Index <= n.soft.Commit:
		w.fail("node %d installs a snapshot at %d but has committed %d", n.id, s.Index, n.soft.Commit)
	case b.TruncateAfter != s.Index:
		w.fail("node %d: batch %d installs a snapshot at %d and truncates after %d", n.id, b.Seq, s.Index, b.TruncateAfter)
	case s.ConfigIndex != w.oracle.activeAt(s.Index).index:
		w.fail("node %d installs a snapshot at %d with the configuration at %d; want %d", n.id, s.Index, s.ConfigIndex, w.oracle.activeAt(s.Index).index)
	}
}

// checkBatch checks a batch against the disk's state before it is written.
func (n *node) checkBatch(b *storage.Batch) {
	d, w := &n.disk, n.w
	old := d.hard
	switch {
	case b.HardState.Term < old.Term:
		w.fail("node %d: the durable term goes back from %d to %d", n.id, old.Term, b.HardState.Term)
	case b.HardState.Term == old.Term && old.Vote != 0 && b.HardState.Vote != old.Vote:
		w.fail("node %d votes twice in term %d: for %d and for %d", n.id, old.Term, old.Vote, b.HardState.Vote)
	case b.HardState.Commit < old.Commit:
		w.fail("node %d: the durable commit index goes back from %d to %d", n.id, old.Commit, b.HardState.Commit)
	case b.HardState.Promise+probeSlack < old.Promise:
		w.fail("node %d: the durable promise goes back from %v to %v", n.id, old.Promise, b.HardState.Promise)
	case b.Base != nil && b.Base.Last <= old.Commit:
		w.fail("node %d installs a snapshot at %d below the durable commit index %d", n.id, b.Base.Last, old.Commit)
	case b.Base == nil && b.TruncateAfter > d.segment.last():
		w.fail("node %d: a batch leaves a hole on disk after %d", n.id, d.segment.last())
	case b.Base == nil && b.TruncateAfter < min(old.Commit, d.segment.last()):
		w.fail("node %d truncates its log on disk after %d, but %d is committed", n.id, b.TruncateAfter, old.Commit)
	}
}

// probeSlack is how much the promise in a probe's hard state may differ from the real one.
const probeSlack = 2

// checkDurable checks the end of the log on disk after a write.
func (n *node) checkDurable() {
	d, w := &n.disk, n.w
	if d.record.Base.Last != d.base || d.record.End.Last != d.segment.last() {
		w.fail("node %d: entries %d to %d are on disk, but the checker expects %d to %d", n.id, d.record.First, d.record.End.Last, d.base+1, d.segment.last())
	}
	if len(d.refs) == 0 {
		return
	}
	e := d.entry(d.segment.last())
	if e == nil || e.Index != d.segment.last() {
		w.fail("node %d has entry %d at %d on disk", n.id, e.Index, d.segment.last())
	}
	if e.Term > d.hard.Term {
		w.fail("node %d has an entry of term %d on disk, but its durable term is %d", n.id, e.Term, d.hard.Term)
	}
}

// checkLeases checks that no later term has a leader while a lease is valid. It compares at one
// instant of virtual time, regardless of the nodes' clocks.
func (w *world) checkLeases(n *node) {
	if n.soft.Role != raft.Leader || n.blind() {
		return
	}
	for _, other := range w.nodes {
		if other == n || other.core == nil || other.soft.Role != raft.Leader || other.soft.Term == n.soft.Term {
			continue
		}
		older := n
		if other.soft.Term < n.soft.Term {
			older = other
		}
		if until, ok := older.core.Lease(older.clock()); !older.blind() && ok && until > older.clock() {
			w.fail("node %d holds a lease of term %d for another %v while a later term has a leader", older.id, older.soft.Term, until-older.clock())
		}
	}
}
