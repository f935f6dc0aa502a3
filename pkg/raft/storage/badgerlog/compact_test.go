package badgerlog

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"testing"

	"github.com/dgraph-io/badger/v4"

	"github.com/coordd/coordd/internal/test/testenv/crash"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
	"github.com/coordd/coordd/pkg/raft/storage/ledger"
	"github.com/coordd/coordd/pkg/raft/storage/storagetest"
)

// keysOf returns the indexes of all entry keys, including garbage.
func keysOf(t testing.TB, l *Log) (keys []uint64) {
	t.Helper()
	l.dbMu.RLock()
	defer l.dbMu.RUnlock()
	err := l.db.View(func(txn *badger.Txn) error {
		it := txn.NewIterator(allEntries)
		defer it.Close()
		for it.Rewind(); it.Valid(); it.Next() {
			index, ok := ledger.EntryKeyIndex(it.Item().Key())
			if !ok {
				t.Errorf("key %x", it.Item().Key())
			}
			keys = append(keys, index)
		}
		return nil
	})
	must(t, err)
	return keys
}

// unswept creates a log that still has all keys before its base, as after a crash right after the
// base moved.
func unswept(t testing.TB, change func(l *Log)) Options {
	t.Helper()
	opt := testOptions(t, t.TempDir())
	l := mustOpen(t, opt)
	storagetest.Append(t, l, hs(2, 1, 30), storagetest.Entries(1, 40, 2, 30)...)
	settled(t, l)
	stopSweeper(l)
	drained(t, l)
	change(l)
	opt.Dir = crash.Image(t, opt.Dir)
	return opt
}

// Keys on either side of the bounds are not entries. A restart deletes those after the end.
func TestKeysOutOfBoundsAreIgnored(t *testing.T) {
	t.Parallel()
	base := raft.Mark{Last: 35, LastTerm: 3, Hash: storage.Hash{3}}
	for name, c := range map[string]struct {
		change      func(t *testing.T, l *Log)
		first, last uint64
	}{
		"compacted": {func(t *testing.T, l *Log) {
			storagetest.Compact(t, l, 30)
		}, 31, 40},
		"installed": {func(t *testing.T, l *Log) {
			storagetest.Write(t, l, storage.Batch{HardState: hs(3, 1, 0), TruncateAfter: 35, Base: &base})
		}, 36, 35},
		"installed, with entries": {func(t *testing.T, l *Log) {
			storagetest.Write(t, l, storage.Batch{HardState: hs(3, 1, 0), TruncateAfter: 35, Base: &base, Entries: storagetest.Entries(36, 37, 3, 5)})
		}, 36, 37},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			opt := unswept(t, func(l *Log) {
				c.change(t, l)
				if keys := keysOf(t, l); len(keys) != 40 {
					t.Fatalf("got %d keys, want 40 unswept keys", len(keys))
				}
			})
			l := mustOpen(t, opt)
			if s := l.State(); s.First != c.first || s.Last != c.last || s.Recovering != nil {
				t.Fatalf("state %+v", s)
			}
			if keys := keysOf(t, l); keys[len(keys)-1] != c.last {
				t.Errorf("Open left the keys %v, want none after %d", keys, c.last)
			}
		})
	}
}

// Directories from before log compaction was supported remain usable.
func TestRecordVersion1(t *testing.T) {
	t.Parallel()
	es := storagetest.Entries(1, 20, 2, 40)
	opt := made(t, es)
	rewriteRecord(t, opt.Dir, recordV1)
	l := wantIntact(t, opt, es, 20)
	if s := l.State(); s.HardState.Term != 2 || s.First != 1 {
		t.Fatalf("state %+v", s)
	}
	storagetest.Append(t, l, hs(2, 1, 15), storagetest.Entry(21, 2, 3))
	storagetest.Compact(t, l, 15)
	l.Close()
	if s := mustOpen(t, opt).State(); s.First != 16 || s.Last != 21 || s.Recovering != nil {
		t.Fatalf("state %+v", s)
	}
}

// based creates a closed log with 40 entries, compacted up to index 30.
func based(t testing.TB) (Options, []raft.Entry) {
	t.Helper()
	es := append(storagetest.Entries(1, 25, 2, 40), storagetest.Entries(26, 40, 3, 40)...)
	opt := testOptions(t, t.TempDir())
	l := mustOpen(t, opt)
	storagetest.Append(t, l, hs(3, 1, 35), es...)
	storagetest.Compact(t, l, 30)
	l.Close()
	return opt, es
}

// The base cannot be repaired by truncation, so a base that is inconsistent or contradicts the
// acknowledged mark is corruption.
func TestBaseMismatchIsCorruption(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		f     func(r *ledger.Record)
		cause error
	}{
		"another hash at the mark": {func(r *ledger.Record) {
			r.End.Hash[0]++
			r.Base, r.First = r.End, r.End.Last+1
			r.HardState.Commit = r.End.Last
		}, ErrDiverged},
		"behind the end":              {func(r *ledger.Record) { r.Base.Last, r.First = 41, 42 }, ErrDamaged},
		"of a higher term":            {func(r *ledger.Record) { r.Base.LastTerm = 4 }, ErrDamaged},
		"not before the first":        {func(r *ledger.Record) { r.First++ }, ErrDamaged},
		"not committed":               {func(r *ledger.Record) { r.HardState.Commit = 29 }, ErrDamaged},
		"an empty log ends elsewhere": {func(r *ledger.Record) { r.End = r.Base; r.End.Hash[0]++ }, ErrDamaged},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			opt, _ := based(t)
			rewriteRecord(t, opt.Dir, func(r *ledger.Record) []byte { c.f(r); return ledger.AppendRecord(nil, r) })
			wantRejected(t, opt, c.cause)
		})
	}
}

// A recovering member can reach its mark by installing a snapshot.
func TestRecoveryBySnapshot(t *testing.T) {
	t.Parallel()
	es := storagetest.Entries(1, 20, 3, 40)
	mark := storagetest.Chain(raft.Mark{}, es)
	for name, c := range map[string]struct {
		base       raft.Mark
		es         []raft.Entry
		recovering bool
		fail       error
	}{
		"before the mark":           {base: storagetest.Chain(raft.Mark{}, es[:17]), recovering: true},
		"before it, with entries":   {base: storagetest.Chain(raft.Mark{}, es[:17]), es: es[17:]},
		"at the mark":               {base: mark},
		"of a higher term":          {base: raft.Mark{Last: 16, LastTerm: 4, Hash: storage.Hash{1}}},
		"beyond it":                 {base: raft.Mark{Last: 21, LastTerm: 3, Hash: storage.Hash{1}}},
		"at the mark, another hash": {base: raft.Mark{Last: 20, LastTerm: 3, Hash: storage.Hash{1}}, fail: ErrDiverged},
		"at the end, another hash":  {base: raft.Mark{Last: 14, LastTerm: 3, Hash: storage.Hash{1}}, fail: ErrDiverged},
		"inside it, another hash":   {base: raft.Mark{Last: 9, LastTerm: 3, Hash: storage.Hash{1}}, fail: ErrDiverged},
		"reaching it another way":   {base: raft.Mark{Last: 17, LastTerm: 3, Hash: storage.Hash{1}}, es: es[17:], fail: ErrDiverged},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			opt := made(t, es)
			lose(t, opt.Dir, entryKey(15))
			l := mustOpen(t, opt)
			if s := l.State(); s.Recovering == nil || *s.Recovering != mark || s.Last != 14 {
				t.Fatalf("state %+v", s)
			}
			b := storage.Batch{HardState: hs(5, 0, 0), TruncateAfter: c.base.Last, Base: &c.base, Entries: c.es}
			if err := l.Append(b); !errors.Is(err, c.fail) {
				t.Fatalf("append: %v, want %v", err, c.fail)
			}
			l.Close()
			s := mustOpen(t, opt).State()
			if c.fail != nil {
				if s.Recovering == nil || s.Last != 14 || s.Base != (raft.Mark{}) {
					t.Fatalf("state %+v: something was written", s)
				}
				return
			}
			if (s.Recovering != nil) != c.recovering || s.Base != c.base {
				t.Fatalf("recovering %+v, want %v; base %+v", s.Recovering, c.recovering, s.Base)
			}
		})
	}
}

// The hard-state file records the cluster ID even if the log consists only of a snapshot.
func TestSnapshotInstallRecordsCluster(t *testing.T) {
	t.Parallel()
	opt := testOptions(t, t.TempDir())
	l := mustOpen(t, opt)
	// The snapshot replaces this cluster ID.
	storagetest.Append(t, l, hs(1, 0, 1), storagetest.Config(1, 1, raft.ClusterID{9}))
	base := raft.Mark{Last: 20, LastTerm: 3, Hash: storage.Hash{1}}
	storagetest.Write(t, l, storage.Batch{HardState: hs(5, 0, 0), TruncateAfter: 20, Base: &base, ClusterID: raft.ClusterID{4}})
	settled(t, l)
	l.Close()
	if s := slotsOf(t, opt.Dir).Latest; s.ClusterID != (raft.ClusterID{4}) || s.Mark != base {
		t.Fatalf("slot %+v", s)
	}
	if s := mustOpen(t, opt).State(); s.ClusterID != (raft.ClusterID{4}) {
		t.Fatalf("state %+v", s)
	}
}

// Compaction frees space, so it may use part of the reserve that batches cannot.
func TestCompactOnAFullDisk(t *testing.T) {
	t.Parallel()
	opt := testOptions(t, t.TempDir())
	free := opt.room()
	l := mustOpen(t, opt)
	storagetest.Append(t, l, hs(1, 1, 20), storagetest.Entries(1, 20, 1, 10)...)
	settled(t, l)
	l.sweeper.end()
	free.Store(opt.ReserveBytes / 2)
	if err := l.Append(storage.Batch{HardState: hs(1, 1, 20), TruncateAfter: 20, Entries: storagetest.Entries(21, 21, 1, 1)}); !errors.Is(err, storage.ErrNoSpace) {
		t.Fatalf("append: %v, want ErrNoSpace", err)
	}
	storagetest.Compact(t, l, 5)
	free.Add(-1)
	if err := l.Compact(9); !errors.Is(err, storage.ErrNoSpace) {
		t.Fatalf("compact: %v, want ErrNoSpace", err)
	}
	free.Store(ample)
	storagetest.Compact(t, l, 9)
	storagetest.WantBehind(t, l, 9, storagetest.Entries(10, 20, 1, 10))
	l.sweeper = startSweeper(l)
}

// recordV1 encodes a record in version 1, which predates log compaction.
func recordV1(r *ledger.Record) []byte {
	b := ledger.AppendRecord(nil, r)
	b[0] = 1
	b = b[:len(b)-len(r.Cluster)-2*12-4] // drop the cluster ID and WAL links
	return binary.BigEndian.AppendUint32(b, crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli)))
}
