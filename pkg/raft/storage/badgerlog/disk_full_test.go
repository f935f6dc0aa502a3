package badgerlog

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/crash"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
	"github.com/coordd/coordd/pkg/raft/storage/internal/badgerview"
	"github.com/coordd/coordd/pkg/raft/storage/storagetest"
)

// filling returns a log whose disk fills up between two free space checks.
func filling(t *testing.T, change func(*Options)) (*Log, *atomic.Int64) {
	t.Helper()
	opt := testOptions(t, t.TempDir())
	free := opt.room()
	change(&opt)
	l := mustOpen(t, opt)
	drained(t, l)
	l.space.cachedUntil = time.Hour
	free.Store(100)
	return l, free
}

// A multi-part batch that fills the queue waits for disk space between parts, and resumes when
// space is available.
func TestBatchPartsWaitForDiskSpace(t *testing.T) {
	t.Parallel()
	l, free := filling(t, func(o *Options) { o.MemTableBytes, o.ReserveBytes = 4<<20, 16<<20 })
	es := storagetest.Entries(1, 200, 2, 100_000)
	hasRoom := func() bool {
		l.queue.mu.Lock()
		defer l.queue.mu.Unlock()
		return l.queue.bytes < queueBytes-200_000
	}
	n := 0
	for ; hasRoom(); n++ {
		storagetest.Append(t, l, hs(2, 1, 0), es[n])
	}
	free.Store(ample)
	storagetest.Append(t, l, hs(2, 1, 0), es[n:n+12]...)
	storagetest.Want(t, l, es[:n+12])
}

// A snapshot install waits for Badger, which is blocked on a full disk. Close must not wait for the
// install.
func TestCloseDuringInstallOnFullDisk(t *testing.T) {
	t.Parallel()
	l, free := filling(t, func(*Options) {})
	base := raft.Mark{LastTerm: 1, Last: 50, Hash: storage.Hash{1}}
	installed := make(chan error, 1)
	go func() {
		installed <- l.Append(storage.Batch{HardState: hs(1, 1, 50), TruncateAfter: 50, Base: &base})
	}()
	testenv.Eventually(t, "the install waits for room", func() bool {
		l.queue.mu.Lock()
		defer l.queue.mu.Unlock()
		return l.queue.spaceErr != nil
	})
	l.Close()
	if err := <-installed; !errors.Is(err, storage.ErrClosed) {
		t.Errorf("the install: %v", err)
	}
	free.Store(ample)
	if s := mustOpen(t, l.opt).State(); s.Base != base || s.Recovering != nil {
		t.Errorf("got state %+v, want the state in the WAL", s)
	}
}

// tables returns the paths of Badger's tables.
func tables(t *testing.T, dir string) []string {
	t.Helper()
	list, err := filepath.Glob(filepath.Join(dir, badgerDir, "*.sst"))
	must(t, err)
	return list
}

// Badger writes through memory-mapped files, so any write on a full disk can cause SIGBUS.
func TestCloseOnFullDiskDoesNotWriteToBadger(t *testing.T) {
	t.Parallel()
	opt := testOptions(t, t.TempDir())
	free := opt.room()
	l := mustOpen(t, opt)
	es := storagetest.Entries(1, 20, 1, 100)
	storagetest.Append(t, l, hs(1, 1, 0), es...)
	storagetest.Write(t, l, storage.Batch{HardState: hs(1, 1, 20), TruncateAfter: 20}) // deferred until Close
	settled(t, l)
	drained(t, l)
	memtable := globFiles(t, filepath.Join(opt.Dir, badgerDir), "*"+badgerview.MemtableSuffix)[0]
	before, err := os.ReadFile(memtable)
	must(t, err)
	free.Store(0)
	must(t, l.Close())
	if got := tables(t, opt.Dir); len(got) > 0 {
		t.Fatalf("Close wrote the tables %v, want none", got)
	}
	after, err := os.ReadFile(memtable)
	must(t, err)
	if !bytes.Equal(after, before) {
		t.Errorf("Close modified %s, want no write", memtable)
	}
	if _, err := Open(opt); !errors.Is(err, storage.ErrNoSpace) || len(tables(t, opt.Dir)) > 0 {
		t.Fatalf("Open returned %v and wrote the tables %v, want ErrNoSpace and none", err, tables(t, opt.Dir))
	}
	free.Store(ample)
	otherProcess := opt
	otherProcess.Dir = crash.Image(t, opt.Dir)
	wantIntact(t, otherProcess, es, 20)
	wantIntact(t, opt, es, 20)
}

// With the default sizes, the ballast alone provides the space to replay the WAL. Releases up to
// 0.3.0 created a ballast of 8 MiB.
func TestBallastAllowsReplayOnFullDisk(t *testing.T) {
	t.Parallel()
	opt := testOptions(t, t.TempDir())
	opt.MemTableBytes, opt.ReserveBytes, opt.BallastBytes = 0, 0, 8<<20
	l := mustOpen(t, opt)
	hold(t, l)
	es := storagetest.Entries(1, 20, 1, 100)
	storagetest.Write(t, l, storage.Batch{HardState: hs(1, 1, 0), Entries: es})
	opt.Dir = crash.Image(t, opt.Dir) // simulate a crash
	opt.BallastBytes = 0
	var checks atomic.Int64
	opt.freeBytes = func(dir string) (int64, error) {
		if have, err := exists(filepath.Join(dir, ballastName)); have || err != nil {
			return 0, err
		}
		if checks.Add(1) <= 3 { // XFS frees the blocks in the background
			return 0, nil
		}
		return 8<<20 - 8192, nil // Open itself uses a few blocks
	}
	wantIntact(t, opt, es, 20)
}

func TestBallastIsRestoredWhileRunning(t *testing.T) {
	t.Parallel()
	opt := testOptions(t, t.TempDir())
	opt.BallastBytes = 1 << 20
	free := opt.room()
	must(t, mustOpen(t, opt).Close())
	free.Store(opt.ReserveBytes - 1)
	mustOpen(t, opt)
	free.Store(ample)
	testenv.Eventually(t, "the log to recreate the ballast", func() bool {
		info, err := os.Stat(filepath.Join(opt.Dir, ballastName))
		return err == nil && info.Size() == opt.BallastBytes
	})
}

func TestBallastOfEarlierReleaseGrows(t *testing.T) {
	t.Parallel()
	opt := testOptions(t, t.TempDir())
	opt.room()
	opt.BallastBytes = 2 * opt.MemTableBytes
	must(t, mustOpen(t, opt).Close())
	opt.BallastBytes = 0
	mustOpen(t, opt)
	info, err := os.Stat(filepath.Join(opt.Dir, ballastName))
	must(t, err)
	if want := 3 * opt.MemTableBytes; info.Size() != want {
		t.Errorf("Open left a ballast of %d bytes, want %d", info.Size(), want)
	}
}

// Recovery ignores leftover client data from an earlier lap of the WAL that resembles a write
// header.
func TestWALIgnoresDataResemblingHeader(t *testing.T) {
	t.Parallel()
	opt := testOptions(t, t.TempDir())
	l := mustOpen(t, opt)
	data := bytes.Repeat([]byte{'c', 'r', 'd', 'J', 9, 0, 0, 1, 0}, 80_000/9)
	es := storagetest.Entries(1, 231, 1, 20)
	for i := range es {
		if i < 200 {
			es[i].Data = data
		}
		storagetest.Append(t, l, hs(1, 1, 0), es[i])
	}
	l.Close()
	storagetest.Want(t, mustOpen(t, opt), es)
}
