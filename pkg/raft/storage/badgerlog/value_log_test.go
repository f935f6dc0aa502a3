package badgerlog

import (
	"errors"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/dgraph-io/badger/v4"
	"golang.org/x/sys/unix"

	"github.com/coordd/coordd/pkg/raft/storage/ledger"
	"github.com/coordd/coordd/pkg/raft/storage/storagetest"
)

// firstValueLog returns the path of the value log file that a new log writes first.
func firstValueLog(dir string) string { return filepath.Join(dir, badgerDir, "000001"+valueLogSuffix) }

// Badger commits the pointers to values whose sync failed. The WAL must still replace those values.
func TestValueLogSyncFailureKeepsWAL(t *testing.T) {
	t.Parallel()
	opt := testOptions(t, t.TempDir())
	var failing atomic.Pointer[Log]
	opt.syncDir = func(*os.File) error { // runs right after each transaction
		if l := failing.Load(); l != nil {
			l.badger.Errorf("Error while curlf sync: %v\n", unix.EIO)
		}
		return nil
	}
	l := mustOpen(t, opt)
	drained(t, l)
	failing.Store(l)
	es := storagetest.Entries(1, 5, 1, 1000)
	storagetest.Append(t, l, hs(1, 1, 0), es...)
	if err := l.queue.flush(true); err == nil {
		t.Error("flush after a failed sync = nil, want an error")
	}
	failing.Store(nil)
	must(t, l.Close())
	opt.Dir = copyDir(t, opt.Dir)
	must(t, os.Truncate(firstValueLog(opt.Dir), valueLogHeaderBytes))
	wantIntact(t, opt, es, 5)
}

// Open rejects a corrupt value log as it rejects a corrupt table.
func TestValueLogCorruptionIsRejected(t *testing.T) {
	t.Parallel()
	sealed := made(t, storagetest.Entries(1, 20, 1, 1000))
	newest := sealed.in(copyDir(t, sealed.Dir))
	must(t, mustOpen(t, sealed).Close()) // starts another file
	for file, opt := range map[string]Options{"sealed": sealed, "newest": newest} {
		for name, harm := range map[string]func(t *testing.T, path string){
			"flipped length": func(t *testing.T, path string) { flip(t, path, valueLogHeaderBytes+3) },
			"flipped data":   func(t *testing.T, path string) { flip(t, path, 10_000) },
			"truncated":      func(t *testing.T, path string) { must(t, os.Truncate(path, 10_000)) },
			"deleted":        func(t *testing.T, path string) { must(t, os.Remove(path)) },
		} {
			t.Run(file+"/"+name, func(t *testing.T) {
				opt := opt.in(copyDir(t, opt.Dir))
				harm(t, firstValueLog(opt.Dir))
				wantRejected(t, opt, ErrDamaged)
				wantRejected(t, opt, ErrDamaged) // the first attempt must not hide the damage
			})
		}
	}
}

func TestIsObsolete(t *testing.T) {
	t.Parallel()
	// The large entry exceeds the read buffer.
	es := append(storagetest.Entries(1, 9, 1, 500), storagetest.Entry(10, 1, 100_000))
	data, err := os.ReadFile(firstValueLog(made(t, es).Dir))
	must(t, err)
	for name, c := range map[string]struct {
		change       func(b []byte) []byte
		base         uint64
		want, broken bool
	}{
		"all compacted":  {base: 10, want: true},
		"one entry left": {base: 9},
		"unused space":   {change: func(b []byte) []byte { return append(b, make([]byte, 5000)...) }, base: 10, want: true},
		"zeroed header":  {change: func(b []byte) []byte { clear(b[:100]); return b }, base: 10, broken: true},
		"flipped byte":   {change: func(b []byte) []byte { b[200] ^= 1; return b }, base: 10, broken: true},
		"truncated":      {change: func(b []byte) []byte { return b[:len(b)-1] }, base: 10, broken: true},
	} {
		b := append([]byte(nil), data...)
		if c.change != nil {
			b = c.change(b)
		}
		path := filepath.Join(t.TempDir(), "file")
		must(t, os.WriteFile(path, b, 0o600))
		if got, err := isObsolete(path, c.base); got != c.want || (err != nil) != c.broken {
			t.Errorf("%s: isObsolete(%d) = %v, %v, want %v and an error: %v", name, c.base, got, err, c.want, c.broken)
		}
	}
	if _, err := isObsolete(filepath.Join(t.TempDir(), "missing"), 10); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("isObsolete of a missing file = %v, want ErrNotExist", err)
	}
}

// Earlier releases stored large values in the tree, so both places occur.
func TestValueBytesIsExact(t *testing.T) {
	t.Parallel()
	sizes := []int{100, valueLogThreshold - 1, valueLogThreshold, 1<<14 - 1, 1 << 14, 1<<14 + 1, 100_000}
	for _, threshold := range []int64{valueLogThreshold, 150_000} {
		opt := testOptions(t, t.TempDir())
		db, err := badger.Open(opt.badgerOptions(opt.Dir, nil).WithValueThreshold(threshold))
		must(t, err)
		defer db.Close()
		for i, size := range sizes {
			key := ledger.AppendEntryKey(nil, uint64(i))
			must(t, db.Update(func(txn *badger.Txn) error { return txn.Set(key, make([]byte, size)) }))
			must(t, db.View(func(txn *badger.Txn) error {
				it := newEntryIterator(txn)
				defer it.Close()
				it.Seek(key)
				if got := valueBytes(it.Item()); got != size {
					t.Errorf("valueBytes with threshold %d = %d, want %d", threshold, got, size)
				}
				return nil
			}))
		}
	}
}
