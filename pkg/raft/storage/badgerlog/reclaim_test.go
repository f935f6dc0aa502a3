package badgerlog

import (
	"errors"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/crash"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
	"github.com/coordd/coordd/pkg/raft/storage/internal/badgerview"
	"github.com/coordd/coordd/pkg/raft/storage/storagetest"
)

// withValueLogs opens a log with 150 committed entries in five value log files.
func withValueLogs(t *testing.T, opt *Options) (*Log, []raft.Entry) {
	t.Helper()
	opt.MemTableBytes = minMemTableBytes
	l := mustOpen(t, *opt)
	es := storagetest.Entries(1, 150, 1, 30_000)
	storagetest.Append(t, l, hs(1, 1, 150), es...)
	drained(t, l)
	return l, es
}

func valueLogs(t *testing.T, dir string) []string {
	t.Helper()
	return globFiles(t, filepath.Join(dir, badgerDir), "*"+badgerview.ValueLogSuffix)
}

// awaitReclaim waits until the first value log file is deleted and Badger is open again.
func awaitReclaim(t *testing.T, l *Log) {
	t.Helper()
	awaitDeletion(t, l, firstValueLog(l.opt.Dir))
}

func awaitDeletion(t *testing.T, l *Log, path string) {
	t.Helper()
	testenv.Eventually(t, "the sweeper to delete "+filepath.Base(path), func() bool {
		l.dbMu.RLock()
		defer l.dbMu.RUnlock()
		_, err := os.Stat(path)
		return errors.Is(err, os.ErrNotExist)
	})
}

// Reads, appends and truncations continue while the sweeper reopens Badger.
func TestReclaimKeepsEntriesAfterBase(t *testing.T) {
	t.Parallel()
	opt := testOptions(t, t.TempDir())
	l, es := withValueLogs(t, &opt)
	const base = 100
	var stop atomic.Bool
	var users sync.WaitGroup
	users.Go(func() {
		for !stop.Load() {
			got, err := l.Entries(base+1, base+2, 1)
			if err := errors.Join(err, storagetest.Equal(es[base:base+1], got)); err != nil {
				t.Errorf("Entries during a reclaim = %v, want entry %d", err, base+1)
				return
			}
		}
	})
	tail := storagetest.Entries(151, 152, 1, 10)
	users.Go(func() {
		for first := true; first || !stop.Load(); first = false {
			if err := l.Append(storage.Batch{HardState: hs(1, 1, 150), TruncateAfter: 150, Entries: tail}); err != nil {
				t.Errorf("Append during a reclaim = %v, want nil", err)
				return
			}
		}
	})
	end := func() {
		stop.Store(true)
		users.Wait()
	}
	defer end()
	storagetest.Compact(t, l, base)
	awaitReclaim(t, l)
	end()
	want := append(es[base:], tail...)
	storagetest.WantBehind(t, l, base, want)
	if files := valueLogs(t, opt.Dir); len(files) > 4 {
		t.Errorf("reclaim left the files %v, want three with entries and a new one", files)
	}
	must(t, l.Close())
	storagetest.WantBehind(t, mustOpen(t, opt), base, want)
}

// After a crash, any subset of the obsolete files may remain, with the keys that refer to them.
func TestReclaimResumesAfterCrash(t *testing.T) {
	t.Parallel()
	opt := testOptions(t, t.TempDir())
	l, es := withValueLogs(t, &opt)
	stopSweeper(l)
	storagetest.Compact(t, l, 100)
	opt.Dir = crash.Image(t, opt.Dir)
	must(t, os.Remove(valueLogs(t, opt.Dir)[1]))
	l = mustOpen(t, opt)
	awaitReclaim(t, l)
	storagetest.WantBehind(t, l, 100, es[100:])
}

// Closing Badger writes a table through a memory map, which would cause SIGBUS on a full disk.
func TestReclaimRequiresDiskSpace(t *testing.T) {
	t.Parallel()
	opt := testOptions(t, t.TempDir())
	opt.ReserveBytes = 2
	free := opt.room()
	l, _ := withValueLogs(t, &opt)
	free.Store(opt.MemTableBytes / 8)
	if err := l.checkReopen(); !errors.Is(err, storage.ErrNoSpace) {
		t.Errorf("checkReopen on a full disk = %v, want ErrNoSpace", err)
	}
	storagetest.Compact(t, l, 100)
	free.Store(ample)
	awaitReclaim(t, l)
}

func TestReclaimFailureFailsLog(t *testing.T) {
	t.Parallel()
	opt := testOptions(t, t.TempDir())
	l, _ := withValueLogs(t, &opt)
	if err := l.reopenWithout(&obsoleteFiles{valueLogs: []string{""}}); !errors.Is(err, errStopped) { // cannot delete the directory
		t.Fatalf("reopenWithout = %v, want errStopped", err)
	}
	if _, err := l.openView(1); err == nil {
		t.Error("openView of a closed database = nil, want an error")
	}
	if err := l.Append(storage.Batch{HardState: hs(2, 1, 150), TruncateAfter: 150}); err == nil {
		t.Error("Append after a failed reopen = nil, want an error")
	}
}

func TestReclaimContinuesOnNearlyFullDisk(t *testing.T) {
	t.Parallel()
	opt := eagerOptions(t)
	l := mustOpen(t, opt)
	for round := range uint64(8) {
		last := 50 * (round + 1)
		storagetest.Append(t, l, hs(1, 1, last), storagetest.Entries(last-49, last, 1, 30_000)...)
		drained(t, l)
		oldest := valueLogs(t, opt.Dir)[0]
		storagetest.Compact(t, l, last-1)
		awaitDeletion(t, l, oldest)
	}
}

func TestReclaimEndsWhenFlushFails(t *testing.T) {
	t.Parallel()
	opt := testOptions(t, t.TempDir())
	l, _ := withValueLogs(t, &opt)
	dir := filepath.Join(opt.Dir, badgerDir)
	must(t, os.Rename(dir, dir+".moved")) // Badger cannot create its table
	defer func() { must(t, os.Rename(dir+".moved", dir)) }()
	result := make(chan error, 1)
	go func() { result <- l.reopenWithout(&obsoleteFiles{}) }()
	testenv.Eventually(t, "the reopen to end after a failed flush", func() bool { return len(result) > 0 })
	if err := <-result; !errors.Is(err, errStopped) || l.err() == nil {
		t.Errorf("reopenWithout = %v with the log's failure %v, want errStopped and a failure", err, l.err())
	}
	must(t, l.Close())
}
