package sim

import (
	"slices"
	"time"

	"github.com/coordd/coordd/pkg/raft"
)

// backup is a copy of a directory.
type backup struct {
	directory
	hard raft.HardState
	end  raft.Mark
	snap *snapshot
}

func (d *disk) copy() *backup { return &backup{d.directory.copied(), d.hard, d.end(), d.snap} }

// backUp saves a copy of the directory if it is intact.
func (d *disk) backUp() {
	if d.mark == nil && d.segment.last() > 0 {
		d.backup = d.copy()
	}
}

// oldCopy is the name of the fault that restores an old backup.
const oldCopy = "old copy of the directory"

// restoreCopy restores an old backup of a whole directory. The node cannot detect this; only a peer
// that has seen a longer log can. Without such a peer, the node's vote could cause the loss of
// entries that it acknowledged. The fault is therefore injected only if the node is redundant: the
// other members have all its entries, and none can campaign in a term in which it has voted. The
// node first stays down for a while so that the others can reach that state.
func (w *world) restoreCopy(n *node) bool {
	i := slices.IndexFunc(w.nodes, w.mayGoBack)
	if !w.mayGoBack(n) && i >= 0 {
		n = w.nodes[i]
	} else if i < 0 {
		return false
	}
	back := w.between(20*time.Millisecond, time.Second)
	n.stop()
	life := n.life
	w.after(w.between(100*time.Millisecond, 1500*time.Millisecond), func() {
		if n.life == life && w.faulty && w.mayGoBack(n) {
			n.goBack()
		}
		w.after(back, n.start)
	})
	return false // goBack counts the fault
}

// mayGoBack reports whether it is safe to restore a node's old backup.
func (w *world) mayGoBack(n *node) bool {
	d := &n.disk
	b := d.backup
	return !n.gone && n.openErr == nil && d.mark == nil && d.damage == nil && b != nil && b.end.Before(d.end()) && b.hard.Promise == d.hard.Promise &&
		w.mayLose(n) && w.isRedundant(n) && w.cannotElect(n, b)
}

// cannotElect reports whether a restored node needs a node that knows better to elect a leader. It
// does not if it forms a quorum of a past configuration: alone, with nodes that lost data, or with
// removed members that still run.
func (w *world) cannotElect(n *node, b *backup) bool {
	old := w.confOf(n, b)
	end := n.disk.end()
	at, _ := n.disk.segment.at(end.Last)
	for _, c := range w.oracle.history {
		if m := memberOf(&c.conf, n.id); c.index < old.index || m.ID == 0 || m.Learner {
			continue
		}
		voters, behind := c.conf.Voters(), 0
		for _, id := range voters {
			if o := w.byID[id]; o == n || o != nil && !(&held{log: o.disk.segment}).has(end.Last, at) {
				behind++
			}
		}
		if behind > len(voters)/2 {
			return false
		}
	}
	return w.survives(&old.conf, n)
}

// confOf returns the active configuration of a backup.
func (w *world) confOf(n *node, b *backup) *configEntry {
	for i := len(b.keys) - 1; i >= 0; i-- {
		// nil if compacted but not yet swept.
		if it := b.keys[i]; it != nil && it.entry.Kind == raft.EntryConfig {
			return w.oracle.configs[position{it.entry.Index, it.entry.Term}]
		}
	}
	if b.snap != nil {
		return w.oracle.configAt(b.snap.meta.ConfigIndex)
	}
	return &configEntry{conf: raft.Configuration{Members: n.flags}}
}

func (n *node) goBack() {
	d, w, b := &n.disk, n.w, n.disk.backup
	if _, ok := n.open(); !ok || !b.end.Before(d.end()) || !w.isRedundant(n) || !w.cannotElect(n, b) {
		return
	}
	d.ledger = nil
	n.restoreConfigs()
	d.damage = &damageEffect{kind: oldCopy, intact: true, older: true, before: d.copy()}
	d.lose()
	d.unaware = true
	d.directory, d.snap = b.directory.copied(), b.snap
	w.happened(oldCopy)
	w.note("node %d reverts to a copy up to %d/%d", n.id, b.end.Last, b.end.LastTerm)
}

// isRedundant reports whether a quorum that excludes n has all of n's entries, and all other voters
// have reached n's term.
func (w *world) isRedundant(n *node) bool {
	d := &n.disk
	end := d.end()
	at, _ := d.segment.at(end.Last)
	for _, c := range append(slices.Clone(w.oracle.open), w.oracle.active()) {
		hold, voters := 0, 0
		for i := range c.conf.Members {
			m := &c.conf.Members[i]
			o := w.byID[m.ID]
			if m.Learner && !m.Promote || m.ID == n.id {
				continue
			}
			if w.lost(m) || o.disk.hard.Term < d.hard.Term {
				return false
			}
			voters++
			if (&held{log: o.disk.segment}).has(end.Last, at) {
				hold++
			}
		}
		if hold <= (voters+1)/2 {
			return false
		}
	}
	return true
}
