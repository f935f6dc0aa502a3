package badgerlog

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/dgraph-io/badger/v4"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/crash"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
	"github.com/coordd/coordd/pkg/raft/storage/internal/badgerview"
	"github.com/coordd/coordd/pkg/raft/storage/internal/disk"
	"github.com/coordd/coordd/pkg/raft/storage/ledger"
	"github.com/coordd/coordd/pkg/raft/storage/storagetest"
)

// acknowledged returns a log directory with Badger tables and WAL files, as left by a running
// process, and its entries.
func acknowledged(t testing.TB) (Options, []raft.Entry) {
	t.Helper()
	opt := testOptions(t, t.TempDir())
	opt.MemTableBytes = minMemTableBytes
	l := mustOpen(t, opt)
	es := []raft.Entry{storagetest.Config(1, 1, raft.ClusterID{9})}
	es = append(es, storagetest.Entries(2, 300, 1, 900)...)    // in the value log
	es = append(es, storagetest.Entries(301, 2000, 4, 110)...) // in the tree
	for i := 0; i < len(es); i += 10 {
		storagetest.Append(t, l, hs(4, 1, uint64(i)), es[i:i+10]...)
		if i%100 == 0 { // a full memtable is flushed by the next transaction
			drained(t, l)
		}
	}
	settled(t, l)
	path := filepath.Join(opt.Dir, badgerDir)
	testenv.Eventually(t, "full memtables are tables", func() bool { return len(globFiles(t, path, "*"+badgerview.MemtableSuffix)) == 1 })
	globFiles(t, path, "*.sst")
	opt.Dir = crash.Image(t, opt.Dir)
	l.Close()
	return opt, es
}

// wantNoSilentLoss verifies that, after any damage to a file, the directory is rejected unchanged,
// the member enters recovery, or all acknowledged entries are present. All remaining entries must be
// correct.
func wantNoSilentLoss(t *testing.T, opt Options, es []raft.Entry, what string) string {
	t.Helper()
	opt.Logger = nil
	l, err := openOrLeaveUnchanged(t, opt)
	if err != nil {
		var rejected *RefusedError
		if !errors.As(err, &rejected) || rejected.Advice == "" {
			t.Errorf("%s: got %v, want a RefusedError with advice", what, err)
		}
		return "refused: " + rejected.Cause.Error()
	}
	defer l.Close()
	s := l.State()
	if err := storagetest.Equal(es[:s.Last], read(t, l)); err != nil {
		t.Errorf("%s: %v", what, err)
	}
	if s.ClusterID != (raft.ClusterID{9}) || s.HardState.Term != 4 || s.HardState.Vote != 1 || s.HardState.Commit > s.Last {
		t.Errorf("%s: state %+v", what, s)
	}
	if s.Recovering == nil && s.Last < uint64(len(es)) {
		t.Errorf("%s: log has %d of %d entries but is not in recovery", what, s.Last, len(es))
	}
	if s.Recovering != nil {
		return "recovering"
	}
	return "unharmed"
}

// corrupted runs wantNoSilentLoss on a copy of the directory in which one Badger file is damaged.
func corrupted(t *testing.T, opt Options, es []raft.Entry, name string, harm func(path string)) string {
	t.Helper()
	opt.Dir = crash.Image(t, opt.Dir)
	defer os.RemoveAll(opt.Dir)
	harm(filepath.Join(opt.Dir, badgerDir, name))
	return wantNoSilentLoss(t, opt, es, name)
}

// TestCorruptionByFlippedBytesSample checks every fifth offset of TestCorruptionByFlippedBytes, an
// integration test.
func TestCorruptionByFlippedBytesSample(t *testing.T) {
	t.Parallel()
	flipBytes(t, 5)
}

// flipBytes corrupts one byte at a time at many offsets of every Badger file. It tests every nth
// offset.
func flipBytes(t *testing.T, nth int) {
	opt, es := acknowledged(t)
	live, healed := 0, false
	for _, path := range globFiles(t, filepath.Join(opt.Dir, badgerDir), "*") {
		info, err := os.Stat(path)
		must(t, err)
		if info.Name() == "LOCK" {
			continue
		}
		var offs []int64
		if size := info.Size(); size < 64 {
			for off := range size {
				offs = append(offs, off)
			}
		} else {
			offs = []int64{0, 9, 21, 22, 24, 30, size - 1, size - 3, size - 6, size - 12, size - 20, size - 40}
			// Badger's WAL files are sparse, with their data at the start.
			for used, i := min(disk.UsedBytes(info), size), int64(1); i < 12; i++ {
				offs = append(offs, used*i/12)
			}
		}
		outcomes := map[string]int{}
		for i := 0; i < len(offs); i += nth {
			off := offs[i]
			outcomes[corrupted(t, opt, es, info.Name(), func(path string) { flip(t, path, off) })]++
		}
		t.Logf("%s: %v", info.Name(), outcomes)
		switch filepath.Ext(path) {
		case ".sst":
			// Badger deletes a table that a compaction has replaced without reading it. All other
			// tables are fully read on open, so every flipped byte is detected.
			if len(outcomes) != 1 || outcomes["recovering"] > 0 {
				t.Errorf("table %s: got %v, want the same outcome at all offsets", info.Name(), outcomes)
			}
			if outcomes["unharmed"] == 0 {
				live++
			}
		case badgerview.MemtableSuffix:
			// Badger drops the data after the flipped byte, but the log's WAL has the latest
			// writes.
			healed = healed || outcomes["unharmed"] > 0
		}
	}
	if live == 0 || !healed {
		t.Errorf("%d tables detected every flip, want at least 1; Badger WAL repaired by replay: %v, want true", live, healed)
	}
}

// Missing and truncated files must not cause silent data loss either.
func TestCorruptionByMissingAndShortFiles(t *testing.T) {
	t.Parallel()
	opt, es := acknowledged(t)
	for _, path := range globFiles(t, filepath.Join(opt.Dir, badgerDir), "*") {
		info, err := os.Stat(path)
		must(t, err)
		for what, harm := range map[string]func(string) error{
			"gone":  os.Remove,
			"empty": func(p string) error { return os.Truncate(p, 0) },
			"half":  func(p string) error { return os.Truncate(p, min(info.Size(), disk.UsedBytes(info))/2) },
		} {
			t.Logf("%s %s: %s", info.Name(), what, corrupted(t, opt, es, info.Name(), func(path string) {
				must(t, harm(path))
			}))
		}
	}
}

// Badger truncates its files before deleting them, so a crash in between is not corruption.
func TestFilesEmptiedAreNotCorruption(t *testing.T) {
	t.Parallel()
	es := storagetest.Entries(1, 20, 2, 40)
	opt := made(t, es)
	for _, name := range []string{"00099" + badgerview.MemtableSuffix, "000001.vlog", "000099.vlog"} {
		must(t, os.WriteFile(filepath.Join(opt.Dir, badgerDir, name), nil, 0o600))
	}
	wantIntact(t, opt, es, 20)
}

func TestManifestLossDeletesNothing(t *testing.T) {
	t.Parallel()
	opt, _ := acknowledged(t)
	path := filepath.Join(opt.Dir, badgerDir)
	tables := globFiles(t, path, "*.sst")
	must(t, os.Remove(filepath.Join(path, badger.ManifestFilename)))
	wantRejected(t, opt, ErrLogLost)
	if got := globFiles(t, path, "*.sst"); len(got) != len(tables) {
		t.Errorf("%d tables, there were %d", len(got), len(tables))
	}
	must(t, os.RemoveAll(path))
	wantRejected(t, opt, ErrLogLost)
}

// AcceptLoss loses only unreadable data: a truncated WAL is recreated, and its readable writes are
// kept.
func TestWALTruncatedKeepsEntriesOnAcceptedLoss(t *testing.T) {
	t.Parallel()
	opt := testOptions(t, t.TempDir())
	l := mustOpen(t, opt)
	es := storagetest.Entries(1, 9, 1, 10)
	for i := range es {
		storagetest.Append(t, l, hs(1, 1, 0), es[i])
	}
	dir := crash.Image(t, opt.Dir) // simulate a crash
	l.Close()
	path := filepath.Join(dir, walName)
	info, err := os.Stat(path)
	must(t, err)
	must(t, os.Truncate(path, info.Size()/2))
	opt.Dir = dir
	wantRejected(t, opt, ledger.ErrJournalLost)
	opt.AcceptLoss = true
	// The first attempt fails while opening Badger, and must preserve the WAL for the next attempt.
	table := filepath.Join(dir, badgerDir, badger.ManifestFilename)
	manifest, err := os.ReadFile(table)
	must(t, err)
	must(t, os.WriteFile(table, []byte("no manifest"), 0o600))
	if l, err := openOrLeaveUnchanged(t, opt); err == nil {
		l.Close()
		t.Fatal("opened without a manifest")
	}
	must(t, os.WriteFile(table, manifest, 0o600))
	wantIntact(t, opt, es, 9).Close()
	opt.AcceptLoss = false
	wantIntact(t, opt, es, 9)
}

// The mark in the hard-state file is updated after each batch, however long the log was idle
// before.
func TestMarkIsUpdatedAfterEachPause(t *testing.T) {
	t.Parallel()
	l := mustOpen(t, testOptions(t, t.TempDir()))
	defer l.Close()
	for i := range uint64(3) {
		storagetest.Append(t, l, hs(1, 1, 0), storagetest.Entries(i+1, i+1, 1, 10)...)
		settled(t, l)
		idle := clock() + 100*time.Millisecond // twice the window for marks under load
		testenv.Eventually(t, "a pause", func() bool { return clock() > idle })
	}
}

func TestSidecarCorruption(t *testing.T) {
	t.Parallel()
	opt, es := acknowledged(t)
	harm := func(change func(path string)) Options {
		o := opt.in(crash.Image(t, opt.Dir))
		change(filepath.Join(o.Dir, sidecarName))
		return o
	}
	for _, off := range []int64{0, 4, 6, 7, 20, 60, 100, 3000} {
		for slot := range int64(2) {
			o := harm(func(path string) { flip(t, path, slot*ledger.SlotBytes+off) })
			if got := wantNoSilentLoss(t, o, es, "one slot"); got != "unharmed" {
				t.Errorf("slot %d, byte %d flipped: %s", slot, off, got)
			}
			// The next writes repair the file.
			l := mustOpen(t, o)
			storagetest.Append(t, l, hs(4, 1, 0), storagetest.Entry(2001, 4, 5))
			storagetest.Append(t, l, hs(4, 1, 0), storagetest.Entry(2002, 4, 5))
			l.Close()
			if slots := slotsOf(t, o.Dir); slots.Older == nil || slots.Older.Number >= slots.Latest.Number {
				t.Fatalf("hard-state file was not repaired: %+v", slots)
			}
		}
		o := harm(func(path string) { flip(t, path, off); flip(t, path, ledger.SlotBytes+off) })
		wantRejected(t, o, ErrBadSidecar)
	}
	wantRejected(t, harm(func(path string) { os.Remove(path) }), ErrNoSidecar)
	wantRejected(t, harm(func(path string) { os.Truncate(path, 0) }), ErrBadSidecar)
}

// A corrupt log is truncated, down to its base if necessary. The snapshot covers the earlier
// entries.
func TestLogCorruptionIsTruncated(t *testing.T) {
	t.Parallel()
	type harm = func(t *testing.T, dir string)
	gone := func(index uint64) harm { return func(t *testing.T, dir string) { lose(t, dir, entryKey(index)) } }
	value := func(b []byte) harm {
		return func(t *testing.T, dir string) { edit(t, dir, entryKey(40), func([]byte) []byte { return b }) }
	}
	changed := func(index uint64, f func(e *raft.Entry, prev *storage.Hash)) harm {
		return func(t *testing.T, dir string) { change(t, dir, index, f) }
	}
	unchained := func(index uint64) harm { return changed(index, func(_ *raft.Entry, prev *storage.Hash) { prev[3]++ }) }
	otherData := func(e *raft.Entry, _ *storage.Hash) { e.Data[0]++ }
	lowerTerm := func(e *raft.Entry, _ *storage.Hash) { e.Term = 2 }
	for name, c := range map[string]struct {
		harm  harm
		sound uint64
		base  uint64
	}{
		"a hole":                     {harm: gone(40), sound: 39},
		"a hole at the end":          {harm: gone(60), sound: 59},
		"wrong bytes":                {harm: value([]byte("nonsense")), sound: 39},
		"an empty value":             {harm: value([]byte{}), sound: 39},
		"the entry of another index": {harm: changed(40, func(e *raft.Entry, _ *storage.Hash) { e.Index = 41 }), sound: 39},
		"another chain":              {harm: unchained(40), sound: 39},
		// The entry is valid in isolation, but breaks the chain at the next entry.
		"other data":            {harm: changed(40, otherData), sound: 40},
		"other data at the end": {harm: changed(60, otherData), sound: 59},
		"a term that goes back": {harm: changed(40, lowerTerm), sound: 39},

		"the first entry does not continue the base": {harm: unchained(31), sound: 30, base: 30},
		"the first entry behind the base is gone":    {harm: gone(31), sound: 30, base: 30},
		"a term below the base's":                    {harm: changed(31, lowerTerm), sound: 30, base: 30},
		"an entry behind the base":                   {harm: unchained(34), sound: 33, base: 30},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			es := append(storagetest.Entries(1, 30, 2, 40), storagetest.Entries(31, 60, 3, 40)...)
			var opt Options
			if c.base > 0 {
				opt, es = based(t)
			} else {
				opt = made(t, es)
			}
			end := es[len(es)-1].Index
			c.harm(t, opt.Dir)
			for range 2 { // reopening gives the same result
				l := mustOpen(t, opt)
				s := l.State()
				if s.Recovering == nil || s.Recovering.Last != end || s.Recovering.LastTerm != 3 {
					t.Fatalf("recovering %+v, want to %d", s.Recovering, end)
				}
				if s.First != c.base+1 || s.Last != c.sound || s.HardState.Commit != c.base || s.HardState.Term != 3 || s.LastTerm != 3 {
					t.Fatalf("got state %+v, want last index %d and the commit index at the base", s, c.sound)
				}
				l.Close()
			}
			// The leader resends the entries after the valid prefix.
			l := mustOpen(t, opt)
			from := min(c.sound, 39)
			storagetest.Write(t, l, storage.Batch{HardState: hs(3, 1, 0), TruncateAfter: from, Entries: es[from:]})
			l.Close()
			l = mustOpen(t, opt)
			storagetest.WantBehind(t, l, c.base, es[c.base:])
			if s := l.State(); s.Recovering != nil {
				t.Fatalf("still recovering: %+v", s)
			}
		})
	}
}

// Reaching the mark with a different hash means that an earlier entry differs from the acknowledged
// one.
func TestLogDivergedFromMark(t *testing.T) {
	t.Parallel()
	es := storagetest.Entries(1, 20, 2, 40)
	opt := made(t, es)
	lose(t, opt.Dir, entryKey(15))
	l := mustOpen(t, opt)
	bad := append([]raft.Entry(nil), es[14:]...)
	bad[1].Wall++
	err := l.Append(storage.Batch{HardState: hs(2, 1, 0), TruncateAfter: 14, Entries: bad})
	if !errors.Is(err, ErrDiverged) {
		t.Fatalf("%v, want ErrDiverged", err)
	}
	if again := l.Append(storage.Batch{HardState: hs(2, 1, 0), TruncateAfter: 14, Entries: es[14:]}); !errors.Is(again, ErrDiverged) {
		t.Fatalf("got %v, want the failure to persist", again)
	}
	l.Close()
	if s := mustOpen(t, opt).State(); s.Recovering == nil || s.Last != 14 {
		t.Fatalf("state %+v", s)
	}
}

func TestLogEntirelyLost(t *testing.T) {
	t.Parallel()
	es := storagetest.Entries(1, 20, 2, 40)
	for name, c := range map[string]struct {
		key, left []byte
		cause     error
	}{
		"the first entry is gone": {entryKey(1), nil, ErrLogLost},
		"the bounds are gone":     {ledger.RecordKey, nil, ErrDamaged},
		"the bounds are wrong":    {ledger.RecordKey, []byte("nonsense"), ErrDamaged},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			opt := made(t, es)
			edit(t, opt.Dir, c.key, func([]byte) []byte { return c.left })
			for range 2 {
				wantRejected(t, opt, c.cause)
			}
		})
	}
	t.Run("everything is gone", func(t *testing.T) {
		t.Parallel()
		opt := made(t, es)
		empty := func() {
			in(t, opt.Dir, func(txn *badger.Txn) error {
				for i := range es {
					if err := txn.Delete(entryKey(uint64(i) + 1)); err != nil {
						return err
					}
				}
				return txn.Delete(ledger.RecordKey)
			})
		}
		empty()
		wantIntact(t, opt, es, 20).Close() // the WAL still has all entries
		empty()
		must(t, os.Remove(filepath.Join(opt.Dir, walName)))
		wantRejected(t, opt, ErrLogLost)
	})
	t.Run("an empty directory is a new member", func(t *testing.T) {
		t.Parallel()
		opt := made(t, es)
		first := mustOpen(t, opt)
		was := first.State().Incarnation
		first.Close()
		must(t, os.RemoveAll(opt.Dir))
		if s := mustOpen(t, opt).State(); s.Incarnation == was || s.Last != 0 {
			t.Fatalf("state %+v", s)
		}
	})
}

// Keys beyond the end of the log are deleted on the next open and never reappear.
func TestSweepRemovesKeysBeyondEnd(t *testing.T) {
	t.Parallel()
	opt := testOptions(t, t.TempDir())
	l := mustOpen(t, opt)
	es := storagetest.Entries(1, 9000, 2, 10)
	storagetest.Append(t, l, hs(2, 1, 0), es...)
	storagetest.Write(t, l, storage.Batch{HardState: hs(3, 1, 0), TruncateAfter: 7})
	l.Close()
	l = mustOpen(t, opt)
	wantPrefix(t, l, es, 7)
	if keys := keysOf(t, l); len(keys) != 7 {
		t.Fatalf("%d keys, want 7", len(keys))
	}
}
