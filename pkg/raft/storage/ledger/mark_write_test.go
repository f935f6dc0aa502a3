package ledger

import (
	"testing"
	"time"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
)

const ms = time.Millisecond

// writeBatch writes a batch in the given term that moves the log's end to last.
func writeBatch(g *Ledger, term, last uint64) Plan {
	base, next := g.Record.End, raft.Mark{Last: last, LastTerm: 1}
	if last < base.Last {
		base = next
	}
	p := g.Plan(&storage.Batch{HardState: raft.HardState{Term: term}, TruncateAfter: base.Last}, base, next)
	w := p.Write()
	g.Journaled(&p, &w, nil)
	return p
}

// withMarkInFlight returns a ledger with the mark write for a batch at time 0 in flight.
func withMarkInFlight(t *testing.T) (*Ledger, Slot) {
	t.Helper()
	g := &Ledger{Record: Record{First: 1}, Slot: Slot{Number: 2}, sidecar: 2}
	latest := writeBatch(g, 1, 10).Slot
	g.Appended(0)
	s, ok := g.BeginMark()
	if !ok || s.Mark.Last != 10 || s.Number%2 == latest.Number%2 || g.Slot != latest {
		t.Fatalf("mark write %+v (%v) after slot %+v; the ledger reports %+v", s, ok, latest, g.Slot)
	}
	return g, s
}

func TestBatchSupersedesMarkInFlight(t *testing.T) {
	t.Parallel()
	g, s := withMarkInFlight(t)
	p := writeBatch(g, 1, 7)
	if p.Slot.Number <= s.Number || p.AfterMark {
		t.Fatalf("plan %+v during mark write %d", p, s.Number)
	}
	if g.EndMark(); g.Slot != p.Slot {
		t.Fatalf("latest slot %+v, want the batch's %+v", g.Slot, p.Slot)
	}
}

func TestSlotFollowsMarkInFlight(t *testing.T) {
	t.Parallel()
	g, s := withMarkInFlight(t)
	writeBatch(g, 1, 11)
	if p := writeBatch(g, 2, 11); !p.AfterMark || p.Slot.Number%2 == s.Number%2 {
		t.Errorf("plan %+v during mark write %d", p, s.Number)
	}
	for ahead := range uint64(4) {
		g, s = withMarkInFlight(t)
		w, news, err := g.Witness(g.Slot.Number+1+ahead, raft.Mark{Last: 15, LastTerm: 1})
		if !news || err != nil || w.Number <= s.Number || w.Number%2 == s.Number%2 {
			t.Errorf("slot %d (%v, %v) during mark write %d", w.Number, news, err, s.Number)
		}
	}
}

func TestBatchWaitsForOverdueMark(t *testing.T) {
	t.Parallel()
	g, _ := withMarkInFlight(t)
	if g.Appended(49*ms) || !g.Appended(50*ms) {
		t.Error("batches must wait from 50 ms after the first batch that the mark write covers")
	}
	if g.EndMark(); g.Appended(time.Second) {
		t.Error("a batch waits although no mark write is in flight")
	}
}

func TestMarkIsDueDuringMarkWrite(t *testing.T) {
	t.Parallel()
	g, _ := withMarkInFlight(t)
	writeBatch(g, 1, 11)
	g.Appended(10 * ms)
	if at, ok := g.MarkDue(); !ok || at != 15*ms {
		t.Fatalf("mark due at %v (%v), want 15ms", at, ok)
	}
	writeBatch(g, 1, 11) // the empty batch
	if _, ok := g.MarkDue(); ok {
		t.Fatal("a second empty batch is due")
	}
	g.EndMark()
	_, due := g.MarkDue()
	if s, ok := g.BeginMark(); !due || !ok || s.Mark.Last != 11 {
		t.Fatalf("mark write %+v (%v, %v), want the mark in the hard-state file too", s, due, ok)
	}
}

func TestMarkIsDueUnderLoad(t *testing.T) {
	t.Parallel()
	g := &Ledger{}
	for now := time.Duration(0); now < 30*ms; now += ms {
		g.Appended(now)
		if at, ok := g.MarkDue(); !ok || at != min(now+5*ms, 25*ms) {
			t.Fatalf("after a batch at %v, the mark is due at %v (%v)", now, at, ok)
		}
	}
}

// The hard-state file has the right mark, but the later slots of the WAL supersede its slot.
func TestMarkFollowsTruncationAndEqualAppend(t *testing.T) {
	t.Parallel()
	g, _ := withMarkInFlight(t)
	g.EndMark()
	writeBatch(g, 1, 7)
	writeBatch(g, 1, 10)
	g.Appended(ms)
	if _, ok := g.BeginMark(); ok {
		g.EndMark()
	}
	if g.Slot.Mark != g.Record.End {
		t.Errorf("the latest slot has the mark %v after BeginMark, want %v", g.Slot.Mark, g.Record.End)
	}
}
