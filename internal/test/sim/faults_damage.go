package sim

import (
	"slices"
	"time"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
	"github.com/coordd/coordd/pkg/raft/storage/ledger"
)

// damageEffect describes the damage to a directory and the permitted outcomes of the next open.
type damageEffect struct {
	kind               string
	intact, recovering bool
	rejected           []error
	older              bool // the contents are an older state, which may since have been truncated
	before             *backup
}

func (h *damageEffect) String() string {
	if h == nil {
		return "was not damaged"
	}
	return "had the fault: " + h.kind
}

func (h *damageEffect) allows(cause error) bool {
	return h != nil && slices.Contains(h.rejected, cause)
}

// damageKind damages a closed, intact directory and records the permitted outcomes in h. It returns
// false if the damage is not applicable.
type damageKind func(w *world, n *node, h *damageEffect) bool

// damages lists all kinds of directory damage.
var damages = []fault{
	damaging("bit flip in an entry", flipEntry),
	damaging("bit flip in the hard state", flipRecord),
	harmless("bit flip in a slot", flipSlot),
	damaging("both slots unreadable", flipSlots),
	harmless("slot missing", loseSlot),
	damaging("sidecar deleted", deleteSidecar),
	damaging("manifest deleted", deleteManifest),
	damaging("log deleted", deleteLog),
	{oldCopy, 4, (*world).restoreCopy},
	where(hasOlder, damaging("old log with a current sidecar", restoreLog)),
	harmless("old sidecar with a current log", restoreSidecar),
	damaging("another member's directory", swapDirectory),
	damaging("another member's log", swapLog),
	damaging("WAL deleted", loseWAL),
	damaging("another member's WAL", swapWAL),
	damaging("old WAL with a current log", restoreWAL),
	harmless("bit flip in the WAL", flipWAL),
	{walHole, 3, (*world).makeWALHole},
	damaging("sidecar of a copy that voted", otherVote),
	damaging("lost suffix", loseSuffix),
	damaging("lost middle", loseMiddle),
	where(hasTruncation, damaging("log truncation undone", undoTruncation)),
	where(hasStale, damaging("old version of an entry", staleEntry)),
	damaging("different content at the end of the log", otherEnd),
	harmless("deleted entries reappear after the end of the log", resurrect),
	damaging("snapshot damaged", damageSnapshot(func(d *disk) { d.broken = true })),
	damaging("snapshot missing", damageSnapshot(func(d *disk) { d.snap = nil })),
}

// damaging returns a fault that destroys acknowledged data, so the cluster must be able to tolerate
// losing the node.
func damaging(kind string, do damageKind) fault {
	return fault{kind, 1, func(w *world, n *node) bool { return w.damage(n, kind, do, true) }}
}

// harmless returns a fault that loses no data.
func harmless(kind string, do damageKind) fault {
	return fault{kind, 1, func(w *world, n *node) bool { return w.damage(n, kind, do, false) }}
}

// where wraps a rarely applicable fault so that it tries other nodes if the chosen node does not
// qualify.
func where(can func(w *world, d *disk) bool, f fault) fault {
	return fault{f.kind, 3 * f.weight, func(w *world, n *node) bool {
		for _, o := range append([]*node{n}, w.nodes...) {
			if o.disk.damage == nil && can(w, &o.disk) && f.do(w, o) {
				return true
			}
		}
		return false
	}}
}

func hasOlder(_ *world, d *disk) bool { return d.backup != nil && d.backup.end.Before(d.end()) }
func hasTruncation(_ *world, d *disk) bool {
	return d.beforeTruncation != nil && d.beforeTruncation.record.End.Before(d.end())
}
func hasStale(w *world, d *disk) bool { return d.stale(w) != nil }

// damage stops a node, damages its directory and restarts it. The last mark is durable by then.
// Damage within the 5 ms before that is a double fault, which coordd does not protect against
// (docs/reference/failures.md).
func (w *world) damage(n *node, kind string, do damageKind, costs bool) bool {
	d := &n.disk
	if n.gone || n.openErr != nil || d.mark != nil || d.damage != nil || !d.recorded || d.segment.last() == 0 || costs && !w.mayLose(n) {
		return false
	}
	after := w.between(20*time.Millisecond, time.Second)
	n.stop()
	if _, ok := n.open(); !ok || d.mark != nil {
		w.fail("node %d fails to open an intact directory", n.id)
	}
	d.ledger = nil
	n.restoreConfigs()
	h := &damageEffect{kind: kind, before: d.copy()}
	done := do(w, n, h)
	if done {
		d.stored = d.keySpace.clone()
		d.damage = h
		if costs {
			d.lose()
		}
		w.note("node %d: %s", n.id, kind)
	}
	w.after(after, n.start)
	return done
}

// lose treats the directory's entire contents as lost.
func (d *disk) lose() {
	end := d.end()
	d.mark, d.machine = &end, nil
	d.keepForTheRecord(raft.Incarnation{})
}

// putBack simulates an operator who restores the damaged files.
func (n *node) putBack() {
	d := &n.disk
	if n.openErr == nil || n.gone || d.damage == nil {
		return
	}
	b := d.damage.before
	d.directory, d.snap, d.broken = b.directory, b.snap, false
	d.mark, d.damage, n.openErr = nil, nil, nil
	n.w.operated("damage undone")
	n.start()
}

// anyIndex returns a random log index, or 0 if the log is empty.
func (w *world) anyIndex(d *disk) uint64 {
	n := d.segment.last() - d.base
	switch {
	case n == 0:
		return 0
	case w.chance(3):
		return d.segment.last() - w.act.below(min(n, 5))
	}
	return d.base + 1 + w.act.below(n)
}

// truncated permits the outcomes of a log that has lost its tail.
func (h *damageEffect) truncated() {
	h.recovering, h.rejected = true, []error{ledger.ErrLogLost, errLostState}
}

func flip(w *world, b []byte, below int) []byte {
	b = slices.Clone(b)
	b[w.act.intn(below)] ^= 1 << w.act.intn(8)
	return b
}

func flipEntry(w *world, n *node, h *damageEffect) bool {
	d := &n.disk
	i := w.anyIndex(d)
	if i == 0 {
		return false
	}
	h.truncated()
	it := *d.key(i)
	it.raw = it.value()
	it.raw = flip(w, it.raw, len(it.raw))
	d.set(i, &it)
	return true
}

func flipRecord(w *world, n *node, h *damageEffect) bool {
	h.rejected = []error{ledger.ErrDamaged}
	n.disk.rawRec = flip(w, ledger.AppendRecord(nil, &n.disk.record), ledger.EncodedRecordBytes)
	return true
}

// readable reports whether both slots are readable. After a torn write, only one copy remains.
func (d *directory) readable() bool { return d.pages[0].raw == nil && d.pages[1].raw == nil }

func flipSlot(w *world, n *node, h *damageEffect) bool {
	if !n.disk.readable() {
		return false
	}
	h.intact = true
	p := &n.disk.pages[w.act.intn(2)]
	below := 120 // the slot's payload
	if w.chance(4) {
		below = ledger.SlotBytes
	}
	p.raw = flip(w, p.bytes(), below)
	return true
}

func flipSlots(w *world, n *node, h *damageEffect) bool {
	if !n.disk.readable() {
		return false
	}
	h.rejected = []error{ledger.ErrBadSidecar}
	for i := range n.disk.pages {
		p := &n.disk.pages[i]
		p.raw = flip(w, p.bytes(), 120)
	}
	return true
}

func loseSlot(w *world, n *node, h *damageEffect) bool {
	if !n.disk.readable() {
		return false
	}
	h.intact = true
	n.disk.pages[w.act.intn(2)].raw = []byte{}
	return true
}

func deleteSidecar(w *world, n *node, h *damageEffect) bool {
	h.rejected = []error{ledger.ErrNoSidecar}
	n.disk.sidecar = false
	return true
}

func deleteManifest(w *world, n *node, h *damageEffect) bool {
	h.rejected = []error{ledger.ErrLogLost}
	n.disk.manifest = false
	return true
}

func deleteLog(w *world, n *node, h *damageEffect) bool {
	h.rejected = []error{ledger.ErrLogLost}
	d := &n.disk
	d.manifest, d.recorded, d.keys = false, false, nil
	return true
}

func restoreLog(w *world, n *node, h *damageEffect) bool {
	d, b := &n.disk, n.disk.backup
	if b == nil || !b.end.Before(d.end()) {
		return false
	}
	h.truncated()
	h.older, h.intact = true, true // the WAL may contain the newer entries
	if at, ws := b.record.Journal[0], d.wal.writes; len(ws) == 0 || ws[len(ws)-1].Number <= at.Number && ws[len(ws)-1].Link != at {
		h.rejected = []error{ledger.ErrJournalLost} // the WAL has lost its tail since the backup
	}
	d.record, d.rawRec, d.from, d.keys = b.record, nil, b.from, slices.Clone(b.keys)
	return true
}

func restoreSidecar(w *world, n *node, h *damageEffect) bool {
	if n.disk.backup == nil {
		return false
	}
	h.intact = true
	n.disk.pages = n.disk.backup.pages
	return true
}

func swapDirectory(w *world, n *node, h *damageEffect) bool {
	o := w.anyNode()
	if o == n || o.disk.damage != nil || !o.disk.sidecar {
		return false
	}
	h.rejected = []error{ledger.ErrForeign}
	n.disk.directory = o.disk.directory.copied()
	return true
}

func swapLog(w *world, n *node, h *damageEffect) bool {
	o := w.anyNode()
	if o == n || o.disk.damage != nil || !o.disk.recorded {
		return false
	}
	h.rejected = []error{ledger.ErrMismatch}
	c, d := o.disk.directory.copied(), &n.disk
	d.record, d.rawRec, d.from, d.keys = c.record, c.rawRec, c.from, c.keys
	return true
}

// otherVote substitutes the hard-state file of a clone of this directory that ran elsewhere and
// voted differently.
func otherVote(w *world, n *node, h *damageEffect) bool {
	d := &n.disk
	if d.record.HardState.Vote == 0 {
		return false
	}
	h.rejected = []error{ledger.ErrVoteConflict}
	s := d.latest()
	s.Number++
	s.Term, s.Vote = d.record.HardState.Term, d.record.HardState.Vote%maxID+1
	d.put(s)
	return true
}

// loseSuffix simulates Badger's recovery from a corrupt byte in its newest file: it drops all later
// transactions.
func loseSuffix(w *world, n *node, h *damageEffect) bool {
	d := &n.disk
	i := w.anyIndex(d)
	if i == 0 {
		return false
	}
	h.truncated()
	r := &d.record
	r.End = r.Base
	if i > r.First {
		r.End = d.key(i - 1).mark()
	}
	r.HardState.Commit = min(r.HardState.Commit, r.End.Last)
	if w.chance(2) && r.End.LastTerm > 0 && r.End.LastTerm < r.HardState.Term {
		r.HardState.Term, r.HardState.Vote = r.End.LastTerm, 0
	}
	d.removeAbove(r.End.Last)
	return true
}

func loseMiddle(w *world, n *node, h *damageEffect) bool {
	i := w.anyIndex(&n.disk)
	if i == 0 {
		return false
	}
	h.truncated()
	n.disk.set(i, nil)
	return true
}

// undoTruncation drops a batch that truncated the log, and all later batches, so the truncated
// entries reappear.
func undoTruncation(w *world, n *node, h *damageEffect) bool {
	d, u := &n.disk, n.disk.beforeTruncation
	if u == nil || !u.record.End.Before(d.end()) {
		return false
	}
	h.truncated()
	h.older, h.intact = true, true // the WAL may contain the newer entries
	d.record, d.rawRec, d.from, d.keys = u.record, nil, u.from, slices.Clone(u.keys)
	return true
}

// stale finds an entry from an earlier term at one of the log's indexes.
func (d *disk) stale(w *world) *item {
	for i := d.segment.last(); i > d.base && i+300 > d.segment.last(); i-- {
		for term, now := d.firstTerm(i), d.key(i).entry.Term; term < now; term++ {
			if it := w.items[position{i, term}]; it != nil {
				return it
			}
		}
	}
	return nil
}

// firstTerm returns the lowest term worth searching for a stale entry at index.
func (d *disk) firstTerm(index uint64) uint64 {
	if now := d.key(index).entry.Term; now > 20 {
		return now - 20
	}
	return 1
}

// staleEntry replaces an entry with a well-formed older entry that was truncated from the same
// index.
func staleEntry(w *world, n *node, h *damageEffect) bool {
	it := n.disk.stale(w)
	if it == nil {
		return false
	}
	h.truncated()
	h.older = true
	n.disk.set(it.entry.Index, it)
	return true
}

// otherEnd simulates a last entry that was corrupted before it was checksummed and written.
func otherEnd(w *world, n *node, h *damageEffect) bool {
	d := &n.disk
	if d.segment.last() == d.base {
		return false
	}
	h.truncated()
	it := *d.key(d.segment.last())
	it.entry.Kind, it.entry.Data = raft.EntryCommand, append(slices.Clone(it.entry.Data), 0)
	it.hash = storage.HashLink(storage.AppendLink(nil, it.prev, &it.entry))
	it.ref.digest = digest(&it.entry)
	d.set(it.entry.Index, &it)
	return true
}

// resurrect restores deleted keys beyond the end of the log.
func resurrect(w *world, n *node, h *damageEffect) bool {
	d := &n.disk
	last := d.record.End.Last
	it := d.key(last)
	if it == nil {
		return false
	}
	h.intact = true
	for i := range uint64(1 + w.act.intn(5)) {
		back := *it
		back.entry.Index = last + 1 + i
		d.set(back.entry.Index, &back)
	}
	return true
}

func damageSnapshot(how func(d *disk)) damageKind {
	return func(_ *world, n *node, h *damageEffect) bool {
		if n.disk.snap == nil {
			return false
		}
		h.intact, h.rejected = n.disk.base == 0, []error{errLostState}
		how(&n.disk)
		return true
	}
}
