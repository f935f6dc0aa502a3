package badgerlog

import (
	"testing"

	"github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/options"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage/storagetest"
)

// What power cuts and flipped bytes showed: without one sync a transaction, acknowledged entries are missing after a cut;
// only tables that are read at open tell of damage; and an error of the value log is never returned.
func TestBadgerOptions(t *testing.T) {
	t.Parallel()
	for _, size := range []int64{minMemTableBytes, 0, 7 << 20, maxMemTableBytes} {
		opt := Options{Dir: t.TempDir(), ClusterName: "c", Member: 1, MemTableBytes: size}
		must(t, opt.complete())
		b := opt.badgerOptions(opt.Dir, nil)
		if !b.SyncWrites || b.ChecksumVerificationMode != options.OnTableRead {
			t.Errorf("synced %v, checksums %v", b.SyncWrites, b.ChecksumVerificationMode)
		}
		if largest := limitsFor(opt.MemTableBytes).data; b.ValueThreshold <= int64(largest) || b.ValueThreshold > badger.DefaultOptions("").ValueThreshold {
			t.Errorf("memtable of %d: values from %d bytes on go to the value log, entries have up to %d", size, b.ValueThreshold, largest)
		}
	}
}

// A memtable of any size that is allowed opens, also on what one of another size left behind in a crash: in its write-ahead log, and
// in the journal alone, which holds whole blocks whatever size it is asked to have.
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
			for i := range uint64(3) { // more than a small table takes, and less than the queue
				es = append(es, storagetest.Entry(i+1, 1, l.MaxDataBytes()))
				storagetest.Append(t, l, hs(1, 1, 0), es[i])
			}
			if inBadger {
				drained(t, l)
			}
			opt.Dir, opt.MemTableBytes = copyDir(t, opt.Dir), sizes[1]
			l = mustOpen(t, opt)
			storagetest.Want(t, l, es)
			l.Close()
			l = mustOpen(t, opt) // closed in order, it gets what it was asked for
			storagetest.Want(t, l, es)
			if want := limitsFor(sizes[1]).data; l.MaxDataBytes() != want {
				t.Errorf("%v: entries of up to %d bytes, want %d", sizes, l.MaxDataBytes(), want)
			}
			l.Close()
		}
	}
}
