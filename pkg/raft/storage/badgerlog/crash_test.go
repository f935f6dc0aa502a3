package badgerlog

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/coordd/coordd/internal/test/testenv/crash"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
	"github.com/coordd/coordd/pkg/raft/storage/storagetest"
)

// inTurn runs the two writes of a batch sequentially, in either order, and calls between at the
// point where a crash could separate them.
func inTurn(slotGoesFirst bool, between func()) func(slot, write func() error) error {
	return func(slot, write func() error) error {
		if slot == nil { // crash before or after the only write
			slot = func() error { return nil }
		}
		first, second := write, slot
		if slotGoesFirst {
			first, second = slot, write
		}
		if err := first(); err != nil {
			return err
		}
		between()
		return second()
	}
}

// A crash between a batch's two writes loses no data. Whichever write completed, the member does
// not enter recovery, keeps its vote, and has the log from before or after the batch.
func TestCrashBetweenTransactionAndSlot(t *testing.T) {
	t.Parallel()
	before := append(storagetest.Entries(1, 10, 2, 30), storagetest.Entries(11, 14, 5, 30)...)
	batches := map[string]storage.Batch{
		"append":                {HardState: hs(5, 1, 10), TruncateAfter: 14, Entries: storagetest.Entries(15, 17, 5, 9)},
		"append of a new term":  {HardState: hs(6, 0, 10), TruncateAfter: 14, Entries: storagetest.Entries(15, 15, 6, 9)},
		"vote":                  {HardState: hs(7, 2, 10), TruncateAfter: 14},
		"overwrite":             {HardState: hs(7, 0, 10), TruncateAfter: 11, Entries: storagetest.Entries(12, 12, 7, 9)},
		"overwrite, lower term": {HardState: hs(7, 0, 10), TruncateAfter: 10, Entries: storagetest.Entries(11, 11, 4, 9)},
		"cut":                   {HardState: hs(7, 0, 10), TruncateAfter: 10},
		"install":               {HardState: hs(7, 0, 10), TruncateAfter: 90, Base: &raft.Mark{Last: 90, LastTerm: 6, Hash: storage.Hash{1}}},
		"install, with entries": {HardState: hs(7, 0, 10), TruncateAfter: 90, Base: &raft.Mark{Last: 90, LastTerm: 6, Hash: storage.Hash{1}}, Entries: storagetest.Entries(91, 95, 7, 9)},
		"install inside":        {HardState: hs(7, 0, 10), TruncateAfter: 11, Base: &raft.Mark{Last: 11, LastTerm: 6, Hash: storage.Hash{1}}, Entries: storagetest.Entries(12, 13, 7, 9)},
		"install, lower term":   {HardState: hs(7, 0, 10), TruncateAfter: 12, Base: &raft.Mark{Last: 12, LastTerm: 4, Hash: storage.Hash{1}}},
	}
	for name, b := range batches {
		for _, slotGoesFirst := range []bool{true, false} {
			for _, marked := range []bool{true, false} {
				t.Run(fmt.Sprintf("%s, slot first %v, marked %v", name, slotGoesFirst, marked), func(t *testing.T) {
					t.Parallel()
					l := mustOpen(t, testOptions(t, t.TempDir()))
					storagetest.Append(t, l, hs(5, 1, 3), before[:12]...)
					storagetest.Append(t, l, hs(5, 1, 3), before[12:]...)
					if marked {
						settled(t, l)
					}
					var dir string
					l.runWrites = inTurn(slotGoesFirst, func() { dir = crash.Image(t, l.opt.Dir) })
					storagetest.Write(t, l, b)
					m := &storagetest.Model{Log: before}
					m.Append(b)
					m.CheckContent(t, l)

					c := mustOpen(t, testOptions(t, dir))
					s := c.State()
					if s.Recovering != nil {
						t.Fatalf("recovering to %+v", *s.Recovering)
					}
					if s.HardState.Term != b.HardState.Term || s.HardState.Vote != b.HardState.Vote {
						t.Errorf("hard state %+v, want term %d, vote %d", s.HardState, b.HardState.Term, b.HardState.Vote)
					}
					wasThere, isThere := storagetest.Equal(before, read(t, c)), storagetest.Equal(m.Log, read(t, c))
					if (wasThere != nil || s.Base.Last > 0) && (isThere != nil || s.Base != m.Base) {
						t.Fatalf("log matches neither the state before (%v) nor after (%v) the batch", wasThere, isThere)
					}
				})
			}
		}
	}
}

// read returns all entries of the log.
func read(t testing.TB, l *Log) []raft.Entry {
	t.Helper()
	l.mu.Lock()
	first := l.ledger.Record.First
	l.mu.Unlock()
	es, err := l.Entries(first, 1<<40, 1<<30)
	if err != nil && !errors.Is(err, storage.ErrUnavailable) {
		t.Fatal(err)
	}
	return es
}

// A crash between the parts of a large batch leaves a valid prefix. For a snapshot install, the
// first part contains the base.
func TestCrashBetweenParts(t *testing.T) {
	t.Parallel()
	before := append(storagetest.Entries(1, 10, 2, 2000), storagetest.Entries(11, 40, 4, 2000)...)
	for name, b := range map[string]storage.Batch{
		"overwrite": {HardState: hs(9, 3, 0), TruncateAfter: 10, Entries: append(storagetest.Entries(11, 40, 3, 2000), storagetest.Entries(41, 70, 9, 2000)...)},
		"install": {HardState: hs(9, 3, 0), TruncateAfter: 12, Base: &raft.Mark{Last: 12, LastTerm: 3, Hash: storage.Hash{1}},
			Entries: storagetest.Entries(13, 72, 9, 2000)},
	} {
		for _, slotGoesFirst := range []bool{true, false} {
			t.Run(fmt.Sprintf("%s, slot first %v", name, slotGoesFirst), func(t *testing.T) {
				t.Parallel()
				opt := testOptions(t, t.TempDir())
				opt.MemTableBytes = minMemTableBytes
				l := mustOpen(t, opt)
				storagetest.Append(t, l, hs(4, 1, 0), before[:20]...)
				storagetest.Append(t, l, hs(4, 1, 0), before[20:]...)
				settled(t, l)
				var dirs []string
				l.runWrites = inTurn(slotGoesFirst, func() { dirs = append(dirs, crash.Image(t, opt.Dir)) })
				storagetest.Write(t, l, b)
				if len(dirs) < 3 {
					t.Fatalf("%d parts, want at least 3", len(dirs))
				}
				after := &storagetest.Model{Log: before}
				after.Append(b)
				for i, dir := range dirs {
					c := mustOpen(t, opt.in(dir))
					s, got := c.State(), read(t, c)
					if s.Recovering != nil || s.HardState.Term != 9 {
						t.Errorf("crash %d: state %+v", i, s)
					}
					if i == 0 && storagetest.Equal(before, got) == nil {
						continue // the slot was written but the first part was not
					}
					if err := storagetest.Equal(after.Log[:min(len(got), len(after.Log))], got); err != nil || s.Base != after.Base || s.HardState.Commit != after.Base.Last {
						t.Errorf("crash %d: %v, state %+v", i, err, s)
					}
				}
			})
		}
	}
}

// TestLogMatchesModelSample checks the property of TestLogMatchesModel, an integration test, on a
// few fixed inputs.
func TestLogMatchesModelSample(t *testing.T) {
	t.Parallel()
	againstModel(t, func(property func(*rapid.T)) {
		for seed := range byte(8) {
			input := make([]byte, 64<<10)
			rand.NewChaCha8([32]byte{seed}).Read(input)
			t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) { rapid.MakeFuzz(property)(t, input) })
		}
	})
}

// againstModel runs random batches, restarts and crashes. It simulates a crash by copying the
// directory before, between or after the writes of a batch and continuing with the copy.
// Acknowledged entries must survive, and a member that lost nothing must not enter recovery.
func againstModel(t *testing.T, run func(property func(*rapid.T))) {
	var crashes, restarts, batches, installs, compactions int
	run(func(rt *rapid.T) {
		opt := testOptions(t, t.TempDir())
		opt.MemTableBytes, opt.Logger = minMemTableBytes, nil
		l := mustOpen(t, opt)
		m, used := &storagetest.Model{}, storagetest.Terms{}
		check := func(models ...*storagetest.Model) {
			got := l.State()
			if got.Recovering != nil {
				rt.Fatalf("recovering to %+v", *got.Recovering)
			}
			// Term and vote may come from the slot while the log comes from the transaction.
			ballot := func(h raft.HardState) raft.HardState { return raft.HardState{Term: h.Term, Vote: h.Vote} }
			for _, one := range models {
				// A snapshot at the current base can change nothing but the cluster ID.
				if got.Base != one.Base || got.ClusterID != one.State().ClusterID || storagetest.Equal(one.Log, read(t, l)) != nil {
					continue
				}
				if !slices.ContainsFunc(models, func(o *storagetest.Model) bool { return ballot(o.HardState) == ballot(got.HardState) }) ||
					// A crash may lose only the commit index.
					got.HardState.Commit > models[0].HardState.Commit {
					rt.Fatalf("hard state %+v", got.HardState)
				}
				m = one.Copy()
				m.HardState = got.HardState
				m.CheckContent(t, l)
				return
			}
			rt.Fatalf("state %+v with last index %d matches none of the %d possible models", got, got.Last, len(models))
		}
		restart := func(dir string) {
			l.Close()
			opt.Dir = dir
			l = mustOpen(t, opt)
		}
		compact := func() {
			index, ok := m.DrawCompact(rt)
			if !ok {
				return
			}
			compactions++
			if err := l.Compact(index); err != nil {
				rt.Fatalf("compact: %v", err)
			}
			m.Compact(index)
			m.CheckContent(t, l)
			if rapid.Bool().Draw(rt, "crash in the sweep") {
				crashes++
				restart(crash.Image(t, opt.Dir))
				check(m)
			}
		}
		for range rapid.IntRange(2, 8).Draw(rt, "batches") {
			batches++
			if rapid.IntRange(0, 3).Draw(rt, "compacts") == 0 {
				compact()
			}
			b := m.Draw(rt, used)
			next := m.Copy()
			next.Append(b)
			if b.Base != nil {
				installs++
			}
			kind := rapid.SampledFrom([]string{"", "", "", "", "restart", "crash before", "slot only", "transaction only", "crash after", "crash later"}).Draw(rt, "then")
			dir := ""
			capture := func() { dir = crash.Image(t, opt.Dir) }
			l.runWrites = runConcurrently
			switch kind {
			case "crash before":
				capture()
			case "slot only", "transaction only":
				l.runWrites = inTurn(kind == "slot only", capture)
			}
			if err := l.Append(b); err != nil {
				rt.Fatalf("append: %v", err)
			}
			if kind == "crash later" {
				settled(t, l)
			}
			if kind == "crash after" || kind == "crash later" {
				capture()
			}
			switch {
			case kind == "":
				m = next
				m.CheckContent(t, l)
			case kind == "restart":
				restarts++
				restart(opt.Dir)
				m = next
				m.Check(t, l)
			case dir == "": // the batch was a no-op, so there was no write to interrupt
				m = next
			default:
				crashes++
				restart(dir)
				if kind == "crash after" || kind == "crash later" {
					check(next)
				} else {
					check(next, m)
				}
			}
		}
		l.Close()
	})
	t.Logf("%d batches, %d of them snapshots, %d compactions, %d restarts, %d crashes", batches, installs, compactions, restarts, crashes)
	if crashes == 0 || restarts == 0 || installs == 0 || compactions == 0 {
		t.Error("nothing happened")
	}
}
