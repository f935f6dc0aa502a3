package badgerlog

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/ristretto/v2/z"
	"golang.org/x/sys/unix"

	"github.com/coordd/coordd/internal/test/testenv/crash"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
	"github.com/coordd/coordd/pkg/raft/storage/internal/badgerview"
	"github.com/coordd/coordd/pkg/raft/storage/ledger"
	"github.com/coordd/coordd/pkg/raft/storage/storagetest"
)

// firstValueLog returns the path of the value log file that a new log writes first.
func firstValueLog(dir string) string {
	return filepath.Join(dir, badgerDir, "000001"+badgerview.ValueLogSuffix)
}

// Badger commits the pointers to values whose sync fails. The WAL must still replace those values.
func TestValueLogSyncFailureKeepsWAL(t *testing.T) {
	t.Parallel()
	opt := testOptions(t, t.TempDir())
	var syncs atomic.Int64
	opt.syncValues = func(*z.MmapFile) error {
		syncs.Add(1)
		return unix.EIO
	}
	l := mustOpen(t, opt)
	drained(t, l)
	es := storagetest.Entries(1, 5, 1, 1000)
	storagetest.Append(t, l, hs(1, 1, 0), es...)
	if err := l.queue.flush(true); !errors.Is(err, unix.EIO) {
		t.Errorf("flush after a failed sync = %v, want %v", err, unix.EIO)
	}
	must(t, l.Close())
	if got := syncs.Load(); got != 1 {
		t.Errorf("the log synced the value log %d times, want no retry", got)
	}
	opt.syncValues = nil
	opt.Dir = crash.Image(t, opt.Dir)
	must(t, os.Truncate(firstValueLog(opt.Dir), badgerview.FileHeaderBytes))
	wantIntact(t, opt, es, 5)
}

// The record lets the WAL drop its copy, so all values must be durable before it.
func TestValuesAreSyncedBeforeTheirRecord(t *testing.T) {
	t.Parallel()
	opt := testOptions(t, t.TempDir())
	var synced sync.Map // the contents of each file at its last sync
	opt.syncValues = func(f *z.MmapFile) error {
		synced.Store(f.Fd.Name(), string(f.Data))
		return f.Sync()
	}
	l := mustOpen(t, opt)
	var files []string
	for first := uint64(1); len(files) < 3; first += 60 {
		storagetest.Append(t, l, hs(1, 1, 0), storagetest.Entries(first, first+59, 1, 20_000)...)
		drained(t, l)
		files = globFiles(t, filepath.Join(opt.Dir, badgerDir), "*"+badgerview.ValueLogSuffix)
		for _, path := range files {
			contents, err := os.ReadFile(path)
			must(t, err)
			if last, _ := synced.Load(path); last != string(contents) {
				t.Fatalf("%s has unsynced values after the drain of entry %d, want none", path, first)
			}
		}
	}
}

// A power cut can leave pointers without values, even in place of acknowledged entries: the name of a
// new value log file and any of its new pages can be lost. The record is not written yet at that
// point, so Open replays the entries from the WAL.
func TestPowerCutLeavesPointersWithoutValues(t *testing.T) {
	t.Parallel()
	before := storagetest.Entries(1, 20, 2, 1000)
	zero := func(from, to int64) func(string) error {
		return func(path string) error {
			f, err := os.OpenFile(path, os.O_WRONLY, 0)
			if err != nil {
				return err
			}
			_, err = f.WriteAt(make([]byte, to-from), from)
			return errors.Join(err, f.Close())
		}
	}
	losses := map[string]func(path string) error{
		"file":       os.Remove,
		"all values": zero(badgerview.FileHeaderBytes, 16<<10),
		"first page": zero(badgerview.FileHeaderBytes, 4<<10),
		"later page": zero(4<<10, 8<<10),
	}
	for name, b := range map[string]storage.Batch{
		"append":    {HardState: hs(3, 1, 0), TruncateAfter: 20, Entries: storagetest.Entries(21, 30, 3, 1000)},
		"overwrite": {HardState: hs(3, 1, 0), TruncateAfter: 10, Entries: storagetest.Entries(11, 19, 3, 1000)},
		"install": {HardState: hs(3, 1, 0), TruncateAfter: 12, Entries: storagetest.Entries(13, 30, 3, 1000),
			Base: &raft.Mark{Last: 12, LastTerm: 3, Hash: storage.Hash{1}}},
	} {
		for lost, lose := range losses {
			t.Run(name+"/"+lost, func(t *testing.T) {
				t.Parallel()
				opt := made(t, before)
				images := imagesBeforeDirectorySyncs(t, opt, b)
				want := &storagetest.Model{Log: before}
				want.Append(b)
				// Only the first image precedes the syncs of the new file and its name.
				files := globFiles(t, filepath.Join(images[0], badgerDir), "*"+badgerview.ValueLogSuffix)
				must(t, lose(files[len(files)-1]))
				for i, dir := range images {
					for range 2 { // the second Open finds the replayed values after the damaged file
						l := mustOpen(t, opt.in(dir))
						if target := l.State().Recovering; target != nil {
							t.Errorf("Open of image %d started a recovery to %+v, want an intact log", i, *target)
						}
						want.CheckContent(t, l)
						must(t, l.Close())
					}
				}
			})
		}
	}
}

// imagesBeforeDirectorySyncs opens a log and moves b to Badger. It returns an image from the end of
// each transaction.
func imagesBeforeDirectorySyncs(t *testing.T, opt Options, b storage.Batch) (images []string) {
	t.Helper()
	var armed atomic.Bool
	paused, resume := make(chan struct{}), make(chan struct{})
	opt.syncDir = func(*os.File) error {
		if armed.Load() {
			paused <- struct{}{}
			<-resume
		}
		return nil
	}
	l := mustOpen(t, opt)
	drained(t, l)
	armed.Store(true)
	defer armed.Store(false)
	done := make(chan error, 1)
	go func() { done <- errors.Join(l.Append(b), l.queue.flush(true)) }()
	for {
		select {
		case <-paused:
			images = append(images, crash.Image(t, opt.Dir))
			resume <- struct{}{}
		case err := <-done:
			must(t, err)
			return images
		}
	}
}

// Open rejects a corrupt value log as it rejects a corrupt table.
func TestValueLogCorruptionIsRejected(t *testing.T) {
	t.Parallel()
	sealed := made(t, storagetest.Entries(1, 20, 1, 1000))
	newest := sealed.in(crash.Image(t, sealed.Dir))
	must(t, mustOpen(t, sealed).Close()) // starts another file
	for file, opt := range map[string]Options{"sealed": sealed, "newest": newest} {
		for name, harm := range map[string]func(t *testing.T, path string){
			"flipped length": func(t *testing.T, path string) { flip(t, path, badgerview.FileHeaderBytes+3) },
			"flipped data":   func(t *testing.T, path string) { flip(t, path, 10_000) },
			"truncated":      func(t *testing.T, path string) { must(t, os.Truncate(path, 10_000)) },
			"deleted":        func(t *testing.T, path string) { must(t, os.Remove(path)) },
		} {
			t.Run(file+"/"+name, func(t *testing.T) {
				opt := opt.in(crash.Image(t, opt.Dir))
				harm(t, firstValueLog(opt.Dir))
				wantRejected(t, opt, ErrDamaged)
				wantRejected(t, opt, ErrDamaged) // the first attempt must not hide the damage
			})
		}
	}
}

// Badger would truncate its newest value log file at the corrupt value.
func TestCorruptCompactedValueKeepsLaterEntries(t *testing.T) {
	t.Parallel()
	opt := testOptions(t, t.TempDir())
	l := mustOpen(t, opt)
	es := storagetest.Entries(1, 20, 1, 1000)
	for batch := range slices.Chunk(es, 10) { // the values of one transaction have no order
		storagetest.Append(t, l, hs(1, 1, 10), batch...)
		drained(t, l)
	}
	storagetest.Compact(t, l, 10)
	must(t, l.Close())
	for name, harm := range map[string]func(data []byte){
		"flipped bit":    func(data []byte) { data[2000] ^= 1 },
		"invalid header": func(data []byte) { copy(data[badgerview.FileHeaderBytes:], bytes.Repeat([]byte{0xff}, 20)) },
	} {
		t.Run(name, func(t *testing.T) {
			opt := opt.in(crash.Image(t, opt.Dir))
			data, err := os.ReadFile(firstValueLog(opt.Dir))
			must(t, err)
			harm(data)
			must(t, os.WriteFile(firstValueLog(opt.Dir), data, 0o600))
			for range 2 {
				l := mustOpen(t, opt)
				storagetest.WantBehind(t, l, 10, es[10:])
				must(t, l.Close())
			}
		})
	}
}

// The sweeper reopens Badger too.
func TestReclaimKeepsEntriesAfterCorruptValue(t *testing.T) {
	t.Parallel()
	opt := testOptions(t, t.TempDir())
	l, es := withValueLogs(t, &opt)
	es = append(es, storagetest.Entries(151, 152, 1, 1000)...)
	for _, e := range es[150:] {
		storagetest.Append(t, l, hs(1, 1, 151), e)
		drained(t, l)
	}
	files := valueLogs(t, opt.Dir)
	flip(t, files[len(files)-1], badgerview.FileHeaderBytes+100)
	storagetest.Compact(t, l, 151)
	awaitReclaim(t, l)
	storagetest.WantBehind(t, l, 151, es[151:])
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
				it := txn.NewIterator(allEntries)
				defer it.Close()
				it.Seek(key)
				if got := badgerview.ValueBytes(it.Item()); got != size {
					t.Errorf("valueBytes with threshold %d = %d, want %d", threshold, got, size)
				}
				return nil
			}))
		}
	}
}
