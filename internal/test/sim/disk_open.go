package sim

import (
	"errors"
	"time"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
	"github.com/coordd/coordd/pkg/raft/storage/ledger"
)

// errLostState rejects a start without the snapshot that the log continues from, as package node
// does.
var errLostState = errors.New("no readable snapshot matches the log's base")

// causes lists the valid reasons for rejecting a directory, with their counter names in the report.
var causes = []struct {
	err  error
	name string
}{
	{ledger.ErrForeign, "rejected: another member's directory"},
	{ledger.ErrNoSidecar, "rejected: no sidecar"},
	{ledger.ErrBadSidecar, "rejected: no readable slot"},
	{ledger.ErrLogLost, "rejected: missing log"},
	{ledger.ErrMismatch, "rejected: log and sidecar from different directories"},
	{ledger.ErrVoteConflict, "rejected: two votes in one term"},
	{ledger.ErrDamaged, "rejected: unreadable hard state"},
	{ledger.ErrJournalLost, "rejected: foreign or missing WAL"},
	{errLostState, "rejected: no snapshot"},
}

// verifyAll makes one open in this many decode every entry, including those untouched by faults.
const verifyAll = 8

// open opens the directory and compares the result with the checker's knowledge. It returns false
// if the directory is rejected; the node then stays down until an operator intervenes.
func (n *node) open() (st storage.State, ok bool) {
	d, w := &n.disk, n.w
	d.owner = ledger.Identity{ClusterName: "sim", Member: n.id, Incarnation: n.incarnation}
	had := d.recorded
	g, st, err := d.directory.open(d.rnd.chance(verifyAll))
	if err != nil && had && !d.recorded {
		w.fail("node %d rejects its directory after emptying it: %v", n.id, err)
	}
	if err == nil {
		err = d.checkSnapshot(&st)
	}
	if err != nil {
		n.rejectDirectory(err)
		return st, false
	}
	d.ledger = g
	n.checkOpened(&st)
	d.hard = st.HardState
	d.segment = segment{base: st.Base.Last}
	if st.Base.Last > 0 {
		d.baseRef = w.oracle.committed[st.Base.Last-1].ref
	}
	for i := st.First; i <= st.Last; i++ {
		d.refs = append(d.refs, d.key(i).ref)
	}
	if d.mark != nil && !d.end().Before(*d.mark) {
		d.mark, d.unaware = nil, false
	}
	if st.Recovering != nil && d.damage != nil {
		w.operated("recovering")
		n.crashAgain()
	}
	d.damage = nil
	if d.backup == nil || d.rnd.chance(4) {
		d.backUp()
	}
	return st, true
}

// crashAgain occasionally crashes a node before it has recovered its lost entries. The node must
// remember what it lost.
func (n *node) crashAgain() {
	d, w := &n.disk, n.w
	if !w.faulty || !d.rnd.chance(2) {
		return
	}
	again := d.rnd.between(20*time.Millisecond, time.Second)
	n.later(d.rnd.between(0, 150*time.Millisecond), func() {
		if d.mark != nil {
			w.happened("crash while recovering")
			n.stop()
			w.after(again, n.start)
		}
	})
}

// checkSnapshot looks for a snapshot that the log continues from, as package node does at startup.
// It discards a snapshot that is corrupt, extends beyond the log or belongs to a different log.
func (d *disk) checkSnapshot(st *storage.State) error {
	if s := d.snap; s != nil && (d.broken || s.meta.Index < st.Base.Last || s.meta.Index > st.Last || d.hashAt(st, s.meta.Index) != s.meta.Hash) {
		d.snap = nil
	}
	d.broken = false
	if d.snap == nil && st.Base.Last > 0 {
		return errLostState
	}
	return nil
}

// hashAt returns the chain hash at an index of the opened log.
func (d *disk) hashAt(st *storage.State, index uint64) storage.Hash {
	if index == st.Base.Last {
		return st.Base.Hash
	}
	return d.key(index).hash
}

// rejectDirectory checks that the rejection is justified and leaves the node down.
func (n *node) rejectDirectory(err error) {
	d, w := &n.disk, n.w
	cause := -1
	for i := range causes {
		if errors.Is(err, causes[i].err) {
			cause = i
		}
	}
	if cause < 0 {
		w.fail("node %d fails to open its directory for an unknown reason: %v", n.id, err)
	}
	if d.damage == nil || !d.damage.allows(causes[cause].err) {
		w.fail("node %d rejects its directory, which %s: %v", n.id, d.damage, err)
	}
	w.operated(causes[cause].name)
	w.note("node %d rejects its directory: %v", n.id, err)
	n.openErr = err
	n.soft = raft.SoftState{}
}

// checkOpened verifies the result of an open: the log is reported intact only if nothing is
// missing, it is reported as recovering only if something is, and its contents match what was
// written.
func (n *node) checkOpened(st *storage.State) {
	d, w := &n.disk, n.w
	end := raft.Mark{LastTerm: st.LastTerm, Last: st.Last}
	lacks := d.mark != nil && end.Before(*d.mark)
	switch r := st.Recovering; {
	case st.Incarnation != n.incarnation:
		w.fail("node %d is incarnation %s but opens a directory of %s", n.id, n.incarnation, st.Incarnation)
	case r != nil && st.Last == 0:
		w.fail("node %d opens an empty log that once reached %d/%d", n.id, r.Last, r.LastTerm)
	case r != nil && d.mark == nil:
		w.fail("node %d is recovering up to %d/%d, but lost no entries", n.id, r.Last, r.LastTerm)
	case r != nil && r.Before(*d.mark) && !d.unaware:
		w.fail("node %d lost entries up to %d/%d but recovers only up to %d/%d", n.id, d.mark.Last, d.mark.LastTerm, r.Last, r.LastTerm)
	case r == nil && lacks && !d.unaware:
		w.fail("node %d opens as intact up to %d/%d but had acknowledged up to %d/%d; its directory %s", n.id, end.Last, end.LastTerm, d.mark.Last, d.mark.LastTerm, d.damage)
	case d.damage != nil && r == nil && !d.damage.intact:
		w.fail("node %d opens as intact up to %d/%d although its directory %s", n.id, end.Last, end.LastTerm, d.damage)
	case d.damage != nil && r != nil && !d.damage.recovering:
		w.fail("node %d is recovering up to %d/%d although its directory only %s", n.id, r.Last, r.LastTerm, d.damage)
	case st.HardState.Term < d.hard.Term && !d.unaware,
		st.HardState.Term == d.hard.Term && d.hard.Vote != 0 && st.HardState.Vote != d.hard.Vote && !d.unaware,
		st.HardState.Promise < d.hard.Promise && !d.unaware:
		w.fail("node %d lost the hard state %+v and opens with %+v", n.id, d.hard, st.HardState)
	}
	if d.damage == nil && (st.Base.Last != d.base || st.Last != d.segment.last()) {
		w.fail("node %d opens with entries %d to %d; entries %d to %d are durable", n.id, st.First, st.Last, d.base+1, d.segment.last())
	}
	for i := st.First; i <= st.Last; i++ {
		it := d.key(i)
		if it == nil || it.raw != nil || it.entry.Index != i {
			w.fail("node %d opens with entry %d missing or corrupt", n.id, i)
		}
		if at, known := d.segment.at(i); known && at != it.ref && (d.damage == nil || !d.damage.older) {
			w.fail("node %d opens with a different entry %d than before; its directory %s", n.id, i, d.damage)
		}
	}
}

// checkAcknowledged verifies, before any message that depends on a write is sent, that the write is
// in the WAL and the vote is in the hard-state file.
func (n *node) checkAcknowledged() {
	d := &n.disk
	g := d.ledger
	hs := &g.Record.HardState
	if s := d.latest(); s.Term != hs.Term || s.Vote != hs.Vote || s.Promise != hs.Promise {
		n.w.fail("node %d acknowledges a write while hard-state slot %d has %d/%s; the node is at %d/%s", n.id, s.Number, s.Term, s.Vote, hs.Term, hs.Vote)
	}
	if w := d.wal.writes[len(d.wal.writes)-1]; w.raw != nil || w.Record.End.Last != d.segment.last() || w.Record.HardState.Term != hs.Term {
		n.w.fail("node %d acknowledges a write while the WAL has %+v", n.id, w.Record)
	}
	if d.record.End.Last != d.segment.last() {
		n.w.fail("node %d acknowledges a write while the log has %+v", n.id, d.record)
	}
}
