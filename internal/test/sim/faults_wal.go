package sim

import (
	"slices"
	"time"

	"github.com/coordd/coordd/pkg/raft/storage/ledger"
)

// A journal is needed unless it was closed in order, when the key space had all of it; then it may be missing.
func (h *harm) journalGone(w *world, d *disk) {
	all := true
	for i := range d.journal.writes {
		all = all && d.journal.writes[i].Number <= d.stored.record.Journal[0].Number
	}
	if w.chance(2) && all {
		h.whole = true
		s := d.latest()
		s.Number, s.Drained = s.Number+1, true
		d.put(s)
		return
	}
	h.refused = []error{ledger.ErrJournalLost}
}

func loseJournal(w *world, n *node, h *harm) bool {
	h.journalGone(w, &n.disk)
	n.disk.journal.there = false
	return true
}

func swapJournal(w *world, n *node, h *harm) bool {
	o := w.anyNode()
	// One that was given this node's journal before may have writes that are this node's, and not its last ones.
	mine := func(w written) bool { return w.Record.Incarnation == n.incarnation }
	if o == n || len(o.disk.journal.writes) == 0 || o.incarnation == n.incarnation || slices.ContainsFunc(o.disk.journal.writes, mine) {
		return false
	}
	h.journalGone(w, &n.disk)
	n.disk.journal.writes = slices.Clone(o.disk.journal.writes)
	return true
}

// restoreJournal brings back a journal of before: one that ends before what the log knows of it, or it is as good as today's.
func restoreJournal(w *world, n *node, h *harm) bool {
	b := n.disk.backup
	if b == nil || len(b.journal.writes) == 0 {
		return false
	}
	h.whole, h.refused = true, []error{ledger.ErrJournalLost}
	n.disk.journal.writes = slices.Clone(b.journal.writes)
	return true
}

// flipJournal flips a bit of a write that the log has, or of the last one, with which nothing came.
func flipJournal(w *world, n *node, h *harm) bool {
	h.whole = true
	j := &n.disk.journal
	i := w.act.intn(len(j.writes))
	j.writes[i].damage(w)
	return true
}

func (wr *written) damage(w *world) {
	c := wr.Write
	c.Values = nil
	for _, it := range wr.items {
		c.Values, _, _ = ledger.AppendValue(c.Values, it.prev, &it.entry)
	}
	raw := c.Append(nil)
	wr.raw = flip(w, raw, len(raw))
}

// holedJournal is a write that can't be read, though others came after it, before the log had it.
const holedJournal = "hole in the journal"

func (w *world) holeJournal(n *node) bool {
	d := &n.disk
	if n.gone || n.refused != nil || d.mark != nil || d.harm != nil || d.ledger == nil || !w.mayLose(n) {
		return false
	}
	if len(d.journal.parts) < 3 {
		return false
	}
	n.stop()
	var at []int // what the log may lack
	for i := range d.journal.writes {
		if wr := &d.journal.writes[i]; wr.raw == nil && wr.Number > d.stored.record.Journal[0].Number {
			at = append(at, i)
		}
	}
	if len(at) < 2 {
		w.after(w.between(20*time.Millisecond, time.Second), n.start)
		return false
	}
	d.harm = &harm{kind: holedJournal, whole: true, recovering: true, refused: []error{ledger.ErrLogLost, errLostState}, older: true}
	d.harm.before = d.copy()
	d.journal.writes[at[w.act.intn(len(at)-1)]].damage(w)
	d.lose()
	w.happened(holedJournal)
	w.note("node %d: %s", n.id, holedJournal)
	w.after(w.between(20*time.Millisecond, time.Second), n.start)
	return true
}
