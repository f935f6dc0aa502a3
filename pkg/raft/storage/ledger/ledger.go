package ledger

import (
	"fmt"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
)

// Ledger holds the log writer's state and plans its writes. Begin validates a batch. For each part
// of the batch, the caller executes a Plan and reports it with Wrote. CatchUp, Witness and Settle
// return slots, which the caller writes and reports with WroteSlot. Only a write between
// BeginMark and EndMark may overlap with others. A failed write invalidates the Ledger.
type Ledger struct {
	Dir    string // used in errors
	Record Record // the stored record, except that HardState.Commit may be ahead
	Slot   Slot   // latest durable slot
	// LazyCommit is set while Record.HardState.Commit has not been persisted.
	LazyCommit bool
	// Recovering is the mark that the log must reach before the member may trust its log again. It
	// is nil unless the member is in recovery.
	Recovering *raft.Mark

	configs     []ConfigAt
	recordDirty bool   // set if the stored and recovered records differ
	sidecar     uint64 // number of the latest slot in the hard-state file, including a slot in flight
	marks       markState
}

// Plan describes one durable write. The record and slot go into one WAL write with the entries. In
// a log without a WAL, the record and entries share a transaction and the slot is written
// separately.
type Plan struct {
	Record Record
	Slot   Slot
	// SlotFirst is set if the slot's mark moves backward. In a log without a WAL, the slot must
	// then be durable before the transaction starts.
	SlotFirst bool
	// Beside is set if the slot must be durable in the hard-state file, in addition to the WAL,
	// before the write is acknowledged. Term, vote and promise are stored twice so that one bad
	// block cannot make a member vote twice.
	Beside bool
	// AfterMark is set if the slot's write to the hard-state file must not begin before the mark
	// write in flight is durable. The WAL write does not wait.
	AfterMark bool

	base, next raft.Mark
}

// Write returns the WAL write for the plan. The caller sets its offset and entry values.
func (p *Plan) Write() Write {
	return Write{
		Link:    Link{Number: p.Slot.Number},
		Prev:    p.Record.Journal[0],
		Slot:    p.Slot,
		Record:  p.Record,
		Entries: int(p.next.Last - p.base.Last),
	}
}

// Begin validates a batch before any write. at is the log's mark at b.TruncateAfter, or the log's
// end if the log is shorter. Begin returns the mark that precedes the batch's entries, and reports
// whether the batch must be persisted now. A RefusedError is fatal, whereas ErrBadBatch leaves the
// log unchanged.
func (g *Ledger) Begin(b *storage.Batch, at raft.Mark) (base raft.Mark, write bool, err error) {
	r := &g.Record
	if err := b.Check(r.First, r.End.Last, r.HardState.Commit, at.LastTerm); err != nil {
		return at, false, err
	}
	if err := storage.CheckHardState(r.HardState, b.HardState); err != nil {
		return at, false, err
	}
	for i := range b.Entries {
		if e := &b.Entries[i]; e.Kind == raft.EntryConfig {
			if _, err := raft.DecodeConfiguration(e.Data); err != nil {
				return at, false, fmt.Errorf("%w: invalid configuration at index %d: %w", storage.ErrBadBatch, e.Index, err)
			}
		}
	}
	b.HardState.Commit = max(b.HardState.Commit, r.HardState.Commit)
	if b.Base != nil {
		if err := g.checkSnapshotHash(*b.Base, at); err != nil {
			return at, false, err
		}
		b.HardState.Commit = max(b.HardState.Commit, b.Base.Last)
		return *b.Base, true, nil
	}
	stored := r.HardState
	stored.Commit = b.HardState.Commit
	if len(b.Entries) > 0 || b.TruncateAfter != r.End.Last || b.HardState != stored {
		return at, true, nil
	}
	g.LazyCommit = g.LazyCommit || r.HardState.Commit != stored.Commit
	r.HardState.Commit = stored.Commit
	return at, false, nil
}

// checkSnapshotHash returns ErrDiverged if a snapshot's hash differs from this log's hash at the
// same position, which means that the snapshot or the log has diverged from the cluster. own is the
// log's mark at the snapshot's index, or the log's end.
func (g *Ledger) checkSnapshotHash(base, own raft.Mark) error {
	known := []raft.Mark{own, g.Record.Base, g.Record.End, g.Slot.Mark}
	if g.Recovering != nil {
		known = append(known, *g.Recovering)
	}
	for _, m := range known {
		if marksConflict(m, base) {
			return Refuse(g.Dir, ErrDiverged, AdviceReplace, "snapshot at index %d, term %d", base.Last, base.LastTerm)
		}
	}
	return nil
}

// Reaches returns ErrDiverged if m is at the position of the recovery target but has a different
// hash, which means that an entry up to m differs from the acknowledged one.
func (g *Ledger) Reaches(m raft.Mark) error {
	if g.Recovering != nil && marksConflict(m, *g.Recovering) {
		return Refuse(g.Dir, ErrDiverged, AdviceReplace, "entry at index %d, term %d", m.Last, m.LastTerm)
	}
	return nil
}

// Plan plans the write of one part of a batch: the entries after base up to the mark next, the hard
// state and, if set, the Base that replaces all earlier entries.
func (g *Ledger) Plan(b *storage.Batch, base, next raft.Mark) Plan {
	r := &g.Record
	before := r.End
	truncated := b.Base != nil || base.Last < r.End.Last
	oldHardState := r.HardState
	if b.Base != nil {
		r.Base = *b.Base
		r.First = b.Base.Last + 1
		r.Cluster = b.ClusterID
		g.configs = nil
	}
	r.HardState = b.HardState
	r.End = next
	p := Plan{base: base, next: next}
	p.Beside = r.HardState.Term != oldHardState.Term || r.HardState.Vote != oldHardState.Vote ||
		r.HardState.Promise != oldHardState.Promise
	s := g.nextSlot(g.markBehind(before, truncated))
	if p.Beside {
		s.Number = g.nextFreeSlot(s.Number)
		p.AfterMark = g.marking()
	}
	p.Record = *r
	p.Slot = s
	p.SlotFirst = s.Mark.Before(g.Slot.Mark)
	return p
}

// Wrote records that a plan's transaction and slot are durable in a log without a WAL. es holds the
// entries written. Wrote reports whether they completed recovery.
func (g *Ledger) Wrote(p *Plan, es []raft.Entry) (recovered bool) {
	g.useSidecar(&p.Slot)
	return g.wrote(p, es)
}

// Journaled is like Wrote for a log with a WAL. The plan must be durable in the WAL as w and, if
// p.Beside is set, in the hard-state file.
func (g *Ledger) Journaled(p *Plan, w *Write, es []raft.Entry) (recovered bool) {
	if p.Beside {
		g.useSidecar(&p.Slot)
	}
	g.Record.Journal = [2]Link{w.Link, w.Prev}
	return g.wrote(p, es)
}

func (g *Ledger) wrote(p *Plan, es []raft.Entry) (recovered bool) {
	g.Slot = p.Slot
	g.LazyCommit = false
	g.trackConfigs(p.base, es)
	if g.Recovering == nil || p.next.Before(*g.Recovering) {
		return false
	}
	g.Recovering = nil
	return true
}

// WroteSlot records that a slot is durable in the hard-state file.
func (g *Ledger) WroteSlot(s Slot) {
	g.Slot = s
	g.useSidecar(&s)
}

// WroteRecord records that the current Record is durable.
func (g *Ledger) WroteRecord() {
	g.LazyCommit = false
	g.recordDirty = false
}

// trackConfigs updates the list of configuration entries after a write.
func (g *Ledger) trackConfigs(base raft.Mark, es []raft.Entry) {
	for n := len(g.configs); n > 0 && g.configs[n-1].Index > base.Last; n-- {
		g.configs = g.configs[:n-1]
	}
	for i := range es {
		if e := &es[i]; e.Kind == raft.EntryConfig {
			c, _ := raft.DecodeConfiguration(e.Data) // validated by Begin
			g.configs = append(g.configs, ConfigAt{Index: e.Index, ClusterID: c.ClusterID})
		}
	}
}

// markBehind returns the mark for the next slot after the log's end has moved from before to
// Record.End.
func (g *Ledger) markBehind(before raft.Mark, truncated bool) raft.Mark {
	return slotMark(before, g.Record.End, truncated, g.Recovering)
}

// nextSlot returns the next slot, with the given mark and the current state.
func (g *Ledger) nextSlot(mark raft.Mark) Slot {
	return Slot{
		Number:    max(g.Slot.Number, g.sidecar) + 1,
		Owner:     g.Slot.Owner,
		ClusterID: g.clusterID(mark),
		Term:      g.Record.HardState.Term,
		Vote:      g.Record.HardState.Vote,
		Promise:   g.Record.HardState.Promise,
		Mark:      mark,

		JournalBytes: g.Slot.JournalBytes,
	}
}

// nextFreeSlot returns the lowest slot number ≥ n that does not overwrite the latest slot in the
// hard-state file.
func (g *Ledger) nextFreeSlot(n uint64) uint64 {
	if n%2 == g.sidecar%2 {
		n++
	}
	return n
}

// clusterID returns the cluster ID from the last configuration at or before mark, or the base's
// cluster ID if there is no such configuration. During recovery it falls back to the current slot,
// so that truncating a corrupt log does not erase the cluster ID.
func (g *Ledger) clusterID(mark raft.Mark) raft.ClusterID {
	for i := len(g.configs) - 1; i >= 0; i-- {
		if g.configs[i].Index <= mark.Last {
			return g.configs[i].ClusterID
		}
	}
	if !g.Record.Cluster.IsZero() {
		return g.Record.Cluster
	}
	if g.Recovering != nil {
		return g.Slot.ClusterID
	}
	return raft.ClusterID{}
}

// CatchUp returns a slot for the hard-state file with the mark of the last batch. It reports false
// if that mark is already durable.
func (g *Ledger) CatchUp() (Slot, bool) {
	mark := g.markBehind(g.Record.End, false)
	s := g.nextSlot(mark)
	s.Number = g.nextFreeSlot(s.Number)
	return s, mark != g.Slot.Mark
}

// Settle reports whether the slot s and the record must be written to persist Judge's result. It
// applies to a log without a WAL. Write the slot first, because it records the recovery target.
func (g *Ledger) Settle() (s Slot, slot, record bool) {
	s, behind := g.CatchUp()
	hs, now := &g.Record.HardState, &g.Slot
	return s, behind || now.Term != hs.Term || now.Vote != hs.Vote || now.Promise != hs.Promise, g.recordDirty
}

// TakeJournal is like Settle for a log that starts using a WAL of the given size. The returned slot
// records that size.
func (g *Ledger) TakeJournal(bytes int64) (s Slot, record bool) {
	g.Slot.JournalBytes = bytes
	s, _ = g.CatchUp()
	return s, g.recordDirty
}

// Closed returns the slot that records a clean shutdown, after which the key-value store contains
// all WAL writes.
func (g *Ledger) Closed() Slot {
	s, _ := g.CatchUp()
	s.Drained = true
	return s
}

// Witness processes a slot number and mark that a peer received from this member. An unknown slot
// number means that this directory is an older copy of the member's data. In that case Witness
// returns a slot that records the data loss, and the caller must write the slot, after any mark
// write in flight.
func (g *Ledger) Witness(number uint64, mark raft.Mark) (s Slot, changed bool, err error) {
	if number >= 1<<63 {
		return s, false, fmt.Errorf("storage: invalid slot number %d", number)
	}
	if number <= g.Slot.Number {
		return s, false, nil
	}
	if g.Record.End.Before(mark) && (g.Recovering == nil || g.Recovering.Before(mark)) {
		g.Recovering = &mark
	}
	// Resume numbering above the slot number reported by the peer, so that peers accept this
	// member's marks again. Choose a number that overwrites the older slot.
	s = g.nextSlot(g.markBehind(g.Record.End, false))
	s.Number = g.nextFreeSlot(number + 1)
	return s, true, nil
}

// Compactable reports whether the log has entries to remove up to index.
func (g *Ledger) Compactable(index uint64) (bool, error) {
	if index <= g.Record.Base.Last {
		return false, nil
	}
	return true, storage.CheckCompact(index, g.Record.End.Last, g.Record.HardState.Commit)
}

// Compact advances the base to the given log position. The caller must persist the record.
func (g *Ledger) Compact(base raft.Mark) {
	g.Record.Cluster = g.clusterID(base)
	g.Record.Base = base
	g.Record.First = base.Last + 1
	// Drop the configurations covered by the base. The record retains their cluster ID.
	n := 0
	for n < len(g.configs) && g.configs[n].Index <= base.Last {
		n++
	}
	g.configs = append([]ConfigAt(nil), g.configs[n:]...)
}
