package badgerlog

import (
	"path/filepath"
	"testing"

	"github.com/dgraph-io/badger/v4/options"

	"github.com/coordd/coordd/internal/test/testenv/crash"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage/ledger"
	"github.com/coordd/coordd/pkg/raft/storage/storagetest"
)

// Power failure and corruption tests showed that these options are required. Without a sync per
// transaction, acknowledged entries are lost. Corruption is reported only for tables that are read
// on open.
func TestBadgerOptions(t *testing.T) {
	t.Parallel()
	for _, size := range []int64{minMemTableBytes, 0, 7 << 20, maxMemTableBytes} {
		opt := Options{Dir: t.TempDir(), ClusterName: "c", Member: 1, MemTableBytes: size}
		must(t, opt.complete())
		b := opt.badgerOptions(opt.Dir, nil)
		if !b.SyncWrites || b.ChecksumVerificationMode != options.OnTableRead {
			t.Errorf("synced %v, checksums %v", b.SyncWrites, b.ChecksumVerificationMode)
		}
		if b.NumCompactors != 0 || b.CompactL0OnClose {
			t.Errorf("%d compactors, compaction on close %v, want neither", b.NumCompactors, b.CompactL0OnClose)
		}
		if b.ValueThreshold <= ledger.EncodedRecordBytes || !b.VerifyValueChecksum {
			t.Errorf("value threshold %d, value checksums %v, want the record in the tree and checksums", b.ValueThreshold, b.VerifyValueChecksum)
		}
		if largest := limitsFor(opt.MemTableBytes).drain; b.ValueLogFileSize <= int64(largest) {
			t.Errorf("memtable of %d: value log files have %d bytes, want more than a transaction's %d", size, b.ValueLogFileSize, largest)
		}
	}
}

// A log opens with any valid memtable size, even after a crash with a different size. The leftover
// data may be in Badger's WAL or only in the log's WAL, whose size is rounded to whole blocks.
func TestMemTableOfAnotherSize(t *testing.T) {
	t.Parallel()
	for _, sizes := range [][2]int64{{defaultMemTableBytes, minMemTableBytes}, {minMemTableBytes, defaultMemTableBytes}, {8 << 20, 7<<20 + 1}, {1<<20 + 1, minMemTableBytes}} {
		for _, inBadger := range []bool{true, false} {
			opt := testOptions(t, t.TempDir())
			opt.MemTableBytes = sizes[0]
			l := mustOpen(t, opt)
			if !inBadger {
				hold(t, l)
			}
			var es []raft.Entry
			for i := range uint64(3) { // more than a small memtable holds, but less than the queue
				es = append(es, storagetest.Entry(i+1, 1, l.MaxDataBytes()))
				storagetest.Append(t, l, hs(1, 1, 0), es[i])
			}
			if inBadger {
				drained(t, l)
			}
			opt.Dir, opt.MemTableBytes = crash.Image(t, opt.Dir), sizes[1]
			l = mustOpen(t, opt)
			storagetest.Want(t, l, es)
			l.Close()
			l = mustOpen(t, opt) // after a clean shutdown, the requested size applies
			storagetest.Want(t, l, es)
			if want := limitsFor(sizes[1]).data; l.MaxDataBytes() != want {
				t.Errorf("%v: entries of up to %d bytes, want %d", sizes, l.MaxDataBytes(), want)
			}
			l.Close()
		}
	}
}

// A value log file is a valid memtable file, but Badger would end the process while loading it.
func TestOpenRejectsOversizedMemtableFile(t *testing.T) {
	t.Parallel()
	opt := testOptions(t, t.TempDir())
	l, es := withValueLogs(t, &opt)
	must(t, l.Close())
	must(t, copyFile(filepath.Join(opt.Dir, badgerDir, "00001.mem"), firstValueLog(opt.Dir)))
	wantRejected(t, opt, ErrDamaged)

	survivor, err := OpenReadOnly(opt)
	must(t, err)
	defer survivor.Close()
	if got := survivor.State().Last; got != uint64(len(es)) {
		t.Errorf("OpenReadOnly found %d entries, want %d", got, len(es))
	}
}
