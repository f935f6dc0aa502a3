package badgerlog

import (
	"errors"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/dgraph-io/badger/v4"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/crash"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
	"github.com/coordd/coordd/pkg/raft/storage/storagetest"
)

// stopSweeper lets the test call the sweeper's methods.
func stopSweeper(l *Log) {
	l.sweeper.end()
	l.sweeper = &sweeper{log: l, stop: make(chan struct{}), done: make(chan struct{})}
	close(l.sweeper.done)
}

// flushTable writes the memtable to a table.
func flushTable(t testing.TB, l *Log) {
	t.Helper()
	drained(t, l)
	must(t, l.reopenWithout(&obsoleteFiles{}))
}

const tableEntries = 12_000

// withTables opens a log whose committed entries fill several tables, and exceed the WAL.
func withTables(t *testing.T, opt *Options) (*Log, []raft.Entry) {
	t.Helper()
	opt.MemTableBytes = minMemTableBytes
	l := mustOpen(t, *opt)
	es := storagetest.Entries(1, tableEntries, 1, 100)
	storagetest.Append(t, l, hs(1, 1, tableEntries), es...)
	drained(t, l)
	return l, es
}

func TestReclaimDeletesTables(t *testing.T) {
	t.Parallel()
	for _, layout := range []string{"directory", "symbolic link", "compacted by Badger"} {
		t.Run(layout, func(t *testing.T) {
			t.Parallel()
			opt := testOptions(t, t.TempDir())
			path := filepath.Join(opt.Dir, badgerDir)
			if layout == "symbolic link" {
				must(t, os.Symlink(t.TempDir(), path))
			}
			l, es := withTables(t, &opt)
			must(t, l.Close())
			if layout == "compacted by Badger" { // as in releases up to 0.5.0
				db, err := badger.Open(opt.badgerOptions(path, nil).WithCompactL0OnClose(true).WithBaseTableSize(128 << 10))
				must(t, err)
				must(t, db.Close())
			}
			l = mustOpen(t, opt)
			full := diskUse(t, l)
			const base = tableEntries - 2000
			storagetest.Compact(t, l, base)
			testenv.Eventually(t, "the sweeper to free half of the space", func() bool { return diskUse(t, l) < full/2 })
			storagetest.WantBehind(t, l, base, es[base:])
			must(t, l.Close())
			storagetest.WantBehind(t, mustOpen(t, opt), base, es[base:])
		})
	}
}

// The replaced entries have higher indexes than the snapshot.
func TestSnapshotInstallFreesTables(t *testing.T) {
	t.Parallel()
	opt := testOptions(t, t.TempDir())
	opt.MemTableBytes = minMemTableBytes
	l := mustOpen(t, opt)
	storagetest.Append(t, l, hs(1, 1, 0), storagetest.Entries(1, tableEntries, 1, 100)...)
	drained(t, l)
	oldest := tables(t, opt.Dir)[0]
	base := raft.Mark{Last: 5, LastTerm: 2}
	storagetest.Write(t, l, storage.Batch{HardState: hs(2, 1, 0), TruncateAfter: base.Last, Base: &base})
	awaitDeletion(t, l, oldest)
}

// eagerOptions simulate little free space, so that the sweeper deletes each obsolete table.
func eagerOptions(t *testing.T) Options {
	opt := testOptions(t, t.TempDir())
	opt.MemTableBytes = minMemTableBytes
	opt.ReserveBytes = 16 << 20
	opt.room().Store(2*opt.ReserveBytes - 1)
	return opt
}

func TestReclaimKeepsTableOfRecord(t *testing.T) {
	t.Parallel()
	opt := eagerOptions(t)
	l := mustOpen(t, opt)
	stopSweeper(l)
	storagetest.Append(t, l, hs(1, 1, 10), storagetest.Entries(1, 10, 1, 10)...)
	flushTable(t, l)
	base := raft.Mark{Last: 20, LastTerm: 2}
	storagetest.Write(t, l, storage.Batch{HardState: hs(2, 1, 0), TruncateAfter: base.Last, Base: &base})
	flushTable(t, l)
	want := tables(t, opt.Dir)[1:]
	must(t, l.sweeper.reclaim())
	if got := tables(t, opt.Dir); !slices.Equal(got, want) {
		t.Errorf("reclaim left the tables %v, want %v", got, want)
	}
}

// Tables overlap after truncations, and hold several versions of an index.
func TestReclaimKeepsLogInAnyHistory(t *testing.T) {
	t.Parallel()
	opt := eagerOptions(t)
	l := mustOpen(t, opt)
	stopSweeper(l)
	random := rand.New(rand.NewPCG(1, 2))
	var es []raft.Entry
	var base uint64
	for term := uint64(1); term <= 40; term++ {
		kept := base + random.Uint64N(uint64(len(es))-base+1)
		added := storagetest.Entries(kept+1, kept+1+random.Uint64N(9), term, 10+190*random.IntN(2))
		es = append(es[:kept], added...)
		base = min(base+random.Uint64N(4), uint64(len(es))-1)
		storagetest.Write(t, l, storage.Batch{HardState: hs(term, 1, base), TruncateAfter: kept, Entries: added})
		flushTable(t, l)
		storagetest.Compact(t, l, base)
		must(t, l.sweeper.reclaim())
		if term%8 == 0 { // adds tombstones for the truncated entries
			must(t, l.Close())
			l = mustOpen(t, opt)
			stopSweeper(l)
		}
		storagetest.WantBehind(t, l, base, es[base:])
	}
	if got := tables(t, opt.Dir); len(got) > 20 {
		t.Errorf("reclaim left %d tables, want at most 20", len(got))
	}
}

func TestReclaimDeletesNothingFromDamagedLog(t *testing.T) {
	t.Parallel()
	opt := testOptions(t, t.TempDir())
	l, _ := withTables(t, &opt)
	stopSweeper(l)
	storagetest.Compact(t, l, tableEntries-10)
	must(t, l.db.Update(func(txn *badger.Txn) error { return txn.Delete(entryKey(tableEntries - 5)) }))
	if got, err := l.findObsolete(); got != nil || !errors.Is(err, ErrDamaged) {
		t.Errorf("findObsolete returned %v and %v, want ErrDamaged", got, err)
	}
}

func TestFailedManifestReplacementKeepsTables(t *testing.T) {
	t.Parallel()
	opt := testOptions(t, t.TempDir())
	l, es := withTables(t, &opt)
	oldest := tables(t, opt.Dir)[0]
	obstacle := filepath.Join(opt.Dir, badgerDir, badger.ManifestFilename+".new")
	must(t, os.Mkdir(obstacle, 0o700))
	const base = tableEntries - 2000
	storagetest.Compact(t, l, base)
	testenv.Eventually(t, "the log to fail", func() bool { return l.err() != nil })
	must(t, l.Close())
	must(t, os.Remove(obstacle))
	l = mustOpen(t, opt)
	awaitDeletion(t, l, oldest)
	storagetest.WantBehind(t, l, base, es[base:])
}

func TestRestartsLeaveFewTables(t *testing.T) {
	t.Parallel()
	opt := testOptions(t, t.TempDir())
	opt.MemTableBytes = minMemTableBytes
	var es []raft.Entry
	for i := range uint64(maxSmallTables + 3) {
		l := wantIntact(t, opt, es, uint64(len(es)))
		// Each round replaces an entry of the previous table. Some entries are in the value log.
		es = append(es[:i], storagetest.Entries(i+1, i+2, i+1, 10*int(i))...)
		storagetest.Write(t, l, storage.Batch{HardState: hs(i+1, 1, i), TruncateAfter: i, Entries: es[i:]})
		must(t, l.Close())
	}
	if got := tables(t, opt.Dir); len(got) != 4 {
		t.Errorf("the restarts left the tables %v, want a merged one and three more", got)
	}
}

// After a failed sync of the manifest, Badger deletes the new table and keeps its memtable.
func TestOpenRepeatsFailedFlush(t *testing.T) {
	t.Parallel()
	opt := testOptions(t, t.TempDir())
	l, es := withTables(t, &opt)
	flushTable(t, l)
	es = append(es, storagetest.Entry(tableEntries+1, 1, 10))
	storagetest.Append(t, l, hs(1, 1, tableEntries), es[tableEntries])
	drained(t, l)
	settled(t, l)
	unflushed := crash.Image(t, opt.Dir)
	must(t, l.Close())
	manifest := filepath.Join(badgerDir, badger.ManifestFilename)
	lost := crash.Image(t, unflushed)
	must(t, copyFile(filepath.Join(unflushed, manifest), filepath.Join(opt.Dir, manifest)))
	wantIntact(t, opt.in(unflushed), es, tableEntries+1)

	// No memtable has the entries of this table.
	must(t, os.Remove(slices.Max(tables(t, lost))))
	wantRejected(t, opt.in(lost), ErrDamaged)
}

func TestReadsCrossTablesAndKeyRanges(t *testing.T) {
	t.Parallel()
	l := mustOpen(t, testOptions(t, t.TempDir()))
	base := raft.Mark{Last: 1<<keyRangeBits - 4, LastTerm: 1}
	storagetest.Write(t, l, storage.Batch{HardState: hs(1, 1, 0), TruncateAfter: base.Last, Base: &base})
	stopSweeper(l)
	var es []raft.Entry
	for i := range uint64(6) { // each table replaces the last entry of the previous one
		last := base.Last + i
		es = append(es[:i], storagetest.Entries(last+1, last+2, i+1, 10)...)
		storagetest.Write(t, l, storage.Batch{HardState: hs(i+1, 1, last), TruncateAfter: last, Entries: es[i:]})
		flushTable(t, l)
	}
	for i, e := range slices.Backward(es) {
		l.versionHints.Store(uint64(0), versionHint{version: l.db.MaxVersion()}) // hides the entries
		got, err := l.Entries(e.Index, math.MaxUint64, 1<<20)
		if err := errors.Join(err, storagetest.Equal(es[i:], got)); err != nil {
			t.Errorf("Entries from index %d: %v, want the rest of the log", e.Index, err)
		}
	}
}
