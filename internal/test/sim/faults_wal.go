package sim

import (
	"slices"
	"time"

	"github.com/coordd/coordd/pkg/raft/storage/ledger"
)

// walGone records the permitted outcomes of a missing WAL. The WAL is required unless it was closed
// cleanly after being fully drained into the key space.
func (h *damageEffect) walGone(w *world, d *disk) {
	all := true
	for i := range d.wal.writes {
		all = all && d.wal.writes[i].Number <= d.stored.record.Journal[0].Number
	}
	if w.chance(2) && all {
		h.intact = true
		s := d.latest()
		s.Number, s.Drained = s.Number+1, true
		d.put(s)
		return
	}
	h.rejected = []error{ledger.ErrJournalLost}
}

func loseWAL(w *world, n *node, h *damageEffect) bool {
	h.walGone(w, &n.disk)
	n.disk.wal.there = false
	return true
}

func swapWAL(w *world, n *node, h *damageEffect) bool {
	o := w.anyNode()
	// A node that received this node's WAL earlier may hold some of this node's older writes.
	own := func(w walWrite) bool { return w.Record.Incarnation == n.incarnation }
	if o == n || len(o.disk.wal.writes) == 0 || o.incarnation == n.incarnation || slices.ContainsFunc(o.disk.wal.writes, own) {
		return false
	}
	h.walGone(w, &n.disk)
	n.disk.wal.writes = slices.Clone(o.disk.wal.writes)
	return true
}

// restoreWAL restores an old WAL. Either it ends before the position that the log records, or it is
// equivalent to the current WAL.
func restoreWAL(w *world, n *node, h *damageEffect) bool {
	b := n.disk.backup
	if b == nil || len(b.wal.writes) == 0 {
		return false
	}
	h.intact, h.rejected = true, []error{ledger.ErrJournalLost}
	n.disk.wal.writes = slices.Clone(b.wal.writes)
	return true
}

// flipWAL flips a bit in a write that the log already contains, or in the last write, which is
// empty.
func flipWAL(w *world, n *node, h *damageEffect) bool {
	h.intact = true
	j := &n.disk.wal
	i := w.act.intn(len(j.writes))
	j.writes[i].damage(w)
	return true
}

func (wr *walWrite) damage(w *world) {
	c := wr.Write
	c.Values = nil
	for _, it := range wr.items {
		c.Values, _, _ = ledger.AppendValue(c.Values, it.prev, &it.entry)
	}
	raw := c.Append(nil)
	wr.raw = flip(w, raw, len(raw))
}

// walHole is the name of the fault that corrupts a write in the middle of the WAL before it is
// drained into the log.
const walHole = "hole in the WAL"

func (w *world) makeWALHole(n *node) bool {
	d := &n.disk
	if n.gone || n.openErr != nil || d.mark != nil || d.damage != nil || d.ledger == nil || !w.mayLose(n) {
		return false
	}
	if len(d.wal.parts) < 3 {
		return false
	}
	n.stop()
	var at []int // writes that may be missing from the log
	for i := range d.wal.writes {
		if wr := &d.wal.writes[i]; wr.raw == nil && wr.Number > d.stored.record.Journal[0].Number {
			at = append(at, i)
		}
	}
	if len(at) < 2 {
		w.after(w.between(20*time.Millisecond, time.Second), n.start)
		return false
	}
	d.damage = &damageEffect{kind: walHole, intact: true, recovering: true, rejected: []error{ledger.ErrLogLost, errLostState}, older: true}
	d.damage.before = d.copy()
	d.wal.writes[at[w.act.intn(len(at)-1)]].damage(w)
	d.lose()
	w.happened(walHole)
	w.note("node %d: %s", n.id, walHole)
	w.after(w.between(20*time.Millisecond, time.Second), n.start)
	return true
}
