package badgerlog

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv/crash"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
	"github.com/coordd/coordd/pkg/raft/storage/ledger"
	"github.com/coordd/coordd/pkg/raft/storage/storagetest"
)

// withWAL returns a crash copy of a log with ten entries in Badger and ten more only in the WAL,
// one per write.
func withWAL(t testing.TB) (Options, []raft.Entry, []ledger.Write) {
	t.Helper()
	opt := testOptions(t, t.TempDir())
	l := mustOpen(t, opt)
	es := storagetest.Entries(1, 20, 2, 40)
	storagetest.Append(t, l, hs(2, 1, 5), es[:10]...)
	drained(t, l)
	hold(t, l)
	for i := 10; i < 20; i++ {
		storagetest.Append(t, l, hs(2, 1, 5), es[i])
	}
	opt.Dir = crash.Image(t, opt.Dir)
	at := readWAL(opt.Dir, &l.ledger.Slot.Owner)
	if at.Err != nil || len(at.Found) < 12 {
		t.Fatalf("found %d writes in the WAL (%v)", len(at.Found), at.Err)
	}
	return opt, es, at.Found[len(at.Found)-10:]
}

// hold stops the background writes to Badger and the hard-state file, so that a crash copy always
// precedes them.
func hold(t testing.TB, l *Log) {
	t.Helper()
	stopMarkClock(t, l)
	close(l.drainer.stop)
	<-l.drainer.done
	t.Cleanup(func() { l.drainer = startDrainer(l) }) // Close needs a running drainer
}

// Entries that are only in the WAL survive a crash, including another crash between replay
// transactions.
func TestWALReplayAfterCrash(t *testing.T) {
	t.Parallel()
	opt, es, _ := withWAL(t)
	var mu sync.Mutex
	var dirs []string
	o := opt
	o.freeBytes = func(dir string) (int64, error) { // called before each transaction
		mu.Lock()
		defer mu.Unlock()
		dirs = append(dirs, crash.Image(t, dir))
		return 1 << 40, nil
	}
	l := wantIntact(t, o, es, 20)
	if s := l.State(); s.HardState.Commit != 5 {
		t.Fatalf("state %+v", s)
	}
	l.Close()
	for _, dir := range dirs {
		wantIntact(t, opt.in(dir), es, 20).Close()
	}
}

// A torn write was never acknowledged, so the log is intact without it.
func TestWALTornWrite(t *testing.T) {
	t.Parallel()
	opt := testOptions(t, t.TempDir())
	l := mustOpen(t, opt)
	es := storagetest.Entries(1, 13, 2, 3000)
	storagetest.Append(t, l, hs(2, 1, 0), es[:10]...)
	hold(t, l)
	storagetest.Append(t, l, hs(2, 1, 0), es[10:]...)
	dir := crash.Image(t, opt.Dir)
	at := readWAL(dir, &l.ledger.Slot.Owner)
	w := at.Found[len(at.Found)-1]
	if w.Entries != 3 || w.Blocks() != 3*ledger.BlockBytes {
		t.Fatalf("write %+v", w)
	}
	for missing := 1; missing < 8; missing++ {
		o := opt.in(crash.Image(t, dir))
		for block := range 3 {
			if missing&(1<<block) != 0 {
				over(t, o.Dir, w.Offset+int64(block)*ledger.BlockBytes, make([]byte, ledger.BlockBytes))
			}
		}
		wantIntact(t, o, es, 10).Close()
	}
}

// over overwrites part of the WAL.
func over(t testing.TB, dir string, off int64, b []byte) {
	t.Helper()
	f, err := os.OpenFile(filepath.Join(dir, walName), os.O_WRONLY, 0)
	if err == nil {
		_, err = f.WriteAt(b, off)
		err = errors.Join(err, f.Close())
	}
	must(t, err)
}

// Writes are sequential, so an unreadable write that has a successor is corrupt and its entries are
// lost.
func TestWALHoleIsCorruption(t *testing.T) {
	t.Parallel()
	opt, es, writes := withWAL(t)
	for i, w := range writes {
		o := opt.in(crash.Image(t, opt.Dir))
		flip(t, filepath.Join(o.Dir, walName), w.Offset+int64(w.Bytes)/2)
		last, lost := uint64(10+i), i < len(writes)-1
		for range 2 { // reopening gives the same result
			l := mustOpen(t, o)
			s := l.State()
			if (s.Recovering != nil) != lost || lost && s.Recovering.Last != 20 {
				t.Fatalf("write %d of 10: state %+v", i+1, s)
			}
			wantPrefix(t, l, es, last)
			l.Close()
		}
		if l := mustOpen(t, o); lost {
			storagetest.Append(t, l, hs(2, 1, 0), es[last:]...)
			l.Close()
			wantIntact(t, o, es, 20)
		}
	}
}

// One bad block must not make a member vote twice.
func TestWALCorruptionKeepsVote(t *testing.T) {
	t.Parallel()
	opt := testOptions(t, t.TempDir())
	l := mustOpen(t, opt)
	storagetest.Append(t, l, hs(2, 1, 0), storagetest.Entries(1, 3, 2, 40)...)
	drained(t, l)
	hold(t, l)
	storagetest.Write(t, l, storage.Batch{HardState: hs(3, 2, 0), TruncateAfter: 3})
	opt.Dir = crash.Image(t, opt.Dir)
	at := readWAL(opt.Dir, &l.ledger.Slot.Owner)
	flip(t, filepath.Join(opt.Dir, walName), at.Found[len(at.Found)-1].Offset+100)
	if s := mustOpen(t, opt).State(); s.HardState.Term != 3 || s.HardState.Vote != 2 || s.Last != 3 || s.Recovering != nil {
		t.Fatalf("state %+v", s)
	}
}

// After a truncation, Badger's stale entries appear valid, so reads must prefer the in-memory tail.
func TestMemoryOverridesBadger(t *testing.T) {
	t.Parallel()
	l := mustOpen(t, testOptions(t, t.TempDir()))
	es := storagetest.Entries(1, 20, 2, 40)
	storagetest.Append(t, l, hs(2, 1, 0), es...)
	drained(t, l)
	hold(t, l)
	want := append(es[:10:10], storagetest.Entries(11, 15, 3, 50)...)
	storagetest.Write(t, l, storage.Batch{HardState: hs(3, 1, 0), TruncateAfter: 10, Entries: want[10:]})
	storagetest.Want(t, l, want)
	for lo := uint64(1); lo <= 15; lo++ {
		got, err := l.Entries(lo, 16, 1<<20)
		if err != nil || storagetest.Equal(want[lo-1:], got) != nil {
			t.Fatalf("from %d: %v, %v", lo, err, storagetest.Equal(want[lo-1:], got))
		}
	}
	model := storagetest.Model{Log: want}
	for i := uint64(0); i <= 15; i++ {
		if m, err := l.Position(i); err != nil || m != model.Position(i) {
			t.Fatalf("position of %d: %+v, %v; want %+v", i, m, err, model.Position(i))
		}
	}
	storagetest.Write(t, l, storage.Batch{HardState: hs(3, 1, 0), TruncateAfter: 5})
	storagetest.Want(t, l, es[:5])
}

// The WAL wraps around many times, and every crash copy contains all acknowledged entries.
func TestWALWrapsAround(t *testing.T) {
	t.Parallel()
	opt := testOptions(t, t.TempDir())
	opt.MemTableBytes = minMemTableBytes
	l := mustOpen(t, opt)
	es := storagetest.Entries(1, 1200, 2, 300)
	laps, last := 0, int64(0)
	for i := range es {
		storagetest.Append(t, l, hs(2, 1, 0), es[i])
		l.queue.mu.Lock()
		s, _ := l.queue.ring.Place(1)
		l.queue.mu.Unlock()
		if s.From < last {
			laps++
		}
		if last = s.From; i%170 == 169 {
			o := opt.in(crash.Image(t, opt.Dir))
			wantIntact(t, o, es, uint64(i)+1).Close()
			os.RemoveAll(o.Dir)
		}
	}
	if laps < 3 {
		t.Errorf("%d laps", laps)
	}
}

// The WAL is required if it may hold the only copy of some entries, but not after a clean shutdown.
func TestWALErrors(t *testing.T) {
	t.Parallel()
	opt, es, writes := withWAL(t)
	other := made(t, es)
	old := crash.Image(t, opt.Dir)
	l := mustOpen(t, opt) // replay the WAL into Badger
	crashed := crash.Image(t, opt.Dir)
	l.Close()
	path := func(dir string) string { return filepath.Join(dir, walName) }
	replace := func(from string) func(dir string) error {
		return func(dir string) error { return errors.Join(os.Remove(path(dir)), copyFile(path(dir), path(from))) }
	}
	empty := func(dir string) error {
		return errors.Join(os.Truncate(path(dir), 0), os.Truncate(path(dir), opt.walBytes()))
	}
	for name, c := range map[string]struct {
		harm func(dir string) error
		want string
	}{
		"missing":  {func(dir string) error { return os.Remove(path(dir)) }, "file not found"},
		"shorter":  {func(dir string) error { return os.Truncate(path(dir), 64<<10) }, fmt.Sprintf("65536 bytes, expected %d", opt.walBytes())},
		"empty":    {empty, "ends before write"},
		"foreign":  {replace(other.Dir), "another data directory"},
		"a folder": {func(dir string) error { return errors.Join(os.Remove(path(dir)), os.Mkdir(path(dir), 0o700)) }, "is a directory"},
		"from before": {func(dir string) error {
			if err := replace(old)(dir); err != nil {
				return err
			}
			for _, w := range writes { // all writes that the log references
				over(t, dir, w.Offset, make([]byte, ledger.BlockBytes))
			}
			return nil
		}, "ends before write"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o := opt.in(crash.Image(t, crashed))
			must(t, c.harm(o.Dir))
			for range 2 {
				if err := wantRejected(t, o, ledger.ErrJournalLost); !strings.Contains(err.Error(), c.want) {
					t.Errorf("got %v, want an error containing %q", err, c.want)
				}
			}
			if name == "a folder" {
				return // the WAL cannot be recreated at this path
			}
			o.AcceptLoss = true // Badger has all entries, and the rejected Open changed nothing
			wantIntact(t, o, es, 20).Close()
			o.AcceptLoss = false
			o.Dir, o.Logger = crash.Image(t, opt.Dir), nil // this copy was closed cleanly
			must(t, c.harm(o.Dir))
			for range 2 {
				wantIntact(t, o, es, 20).Close()
			}
		})
	}
	// A write with an unknown version matters only if it is intact and belongs to this directory,
	// because client data can resemble a write.
	for name, c := range map[string]struct {
		incarnation raft.Incarnation
		whole       bool
		newer       bool
	}{
		"newer":                         {l.state.Incarnation, true, true},
		"newer, from another directory": {raft.Incarnation{7}, true, false},
		"corrupt version byte":          {l.state.Incarnation, false, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o := opt.in(crash.Image(t, crashed))
			w := ledger.Write{Link: ledger.Link{Number: 1}, Offset: 1 << 20, Record: ledger.Record{Incarnation: c.incarnation, Member: 1}}
			b := w.Append(nil)
			if b[4] = 9; c.whole {
				binary.BigEndian.PutUint32(b[len(b)-4:], crc32.Checksum(b[:len(b)-4], crc32.MakeTable(crc32.Castagnoli)))
			}
			over(t, o.Dir, w.Offset, b)
			if c.newer {
				wantRejected(t, o, ledger.ErrNewer)
				return
			}
			wantIntact(t, o, es, 20)
		})
	}
}

// Both slots of the hard-state file record the WAL from the first open, so that one bad block
// cannot cause the WAL to be recreated.
func TestWALIsRecordedInBothSidecarSlots(t *testing.T) {
	t.Parallel()
	for name, opt := range map[string]Options{"new": testOptions(t, t.TempDir()), "upgraded": unpacked(t, "closed")} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l := mustOpen(t, opt)
			hold(t, l)
			last, term := l.State().Last, max(l.State().HardState.Term, 1)
			vote := l.State().HardState.Vote
			storagetest.Write(t, l, storage.Batch{HardState: hs(term, vote, 0), TruncateAfter: last, Entries: storagetest.Entries(last+1, last+5, term, 10)})
			for slot := range int64(2) {
				o := opt.in(crash.Image(t, opt.Dir))
				flip(t, filepath.Join(o.Dir, sidecarName), slot*ledger.SlotBytes+20)
				if s := mustOpen(t, o).State(); s.Last != last+5 || s.Recovering != nil {
					t.Errorf("without slot %d: state %+v, want %d entries", slot, s, last+5)
				}
			}
		})
	}
}

// Without space for the WAL, Open changes nothing and reports the space required.
func TestWALCreationWithoutDiskSpace(t *testing.T) {
	t.Parallel()
	opt := testOptions(t, t.TempDir())
	free := opt.room()
	free.Store(opt.walBytes() + opt.ReserveBytes)
	_, err := Open(opt)
	if need := fmt.Sprintf("need %d", opt.walBytes()+opt.ReserveBytes+opt.MemTableBytes/4); !errors.Is(err, storage.ErrNoSpace) || !strings.Contains(err.Error(), need) {
		t.Fatalf("%v, want ErrNoSpace and %q", err, need)
	}
	free.Store(ample)
	storagetest.Append(t, mustOpen(t, opt), hs(1, 1, 0), storagetest.Entry(1, 1, 1))
}

// Replay writes through memory-mapped files, which crash the process on a full disk, so it starts
// only if there is space for all writes.
func TestWALReplayWithoutDiskSpace(t *testing.T) {
	t.Parallel()
	opt := testOptions(t, t.TempDir())
	l := mustOpen(t, opt)
	hold(t, l)
	es := storagetest.Entries(1, 20, 1, 10_000)
	storagetest.Write(t, l, storage.Batch{HardState: hs(1, 1, 0), Entries: es})
	opt.Dir = crash.Image(t, opt.Dir) // simulate a crash
	wals, err := badgerWALBytes(filepath.Join(opt.Dir, badgerDir))
	must(t, err)
	free := opt.room()
	free.Store(wals + opt.MemTableBytes/4 + 200_000) // enough to open Badger
	if _, err := Open(opt); !errors.Is(err, storage.ErrNoSpace) {
		t.Fatalf("%v, want ErrNoSpace", err)
	}
	free.Store(ample)
	wantIntact(t, opt, es, 20)
}

// If a file system accepts O_DIRECT but rejects direct writes, the WAL falls back to buffered,
// synced writes.
func TestWALWithoutDirectIO(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	must(t, createWAL(dir, 1<<20))
	j, err := openWAL(dir)
	must(t, err)
	defer j.close()
	// A misaligned buffer makes direct writes fail with EINVAL.
	j.buf = make([]byte, 4*ledger.BlockBytes+1)[1:]
	owner := ledger.Identity{Member: 1, Incarnation: raft.Incarnation{1}}
	w := ledger.Write{Link: ledger.Link{Number: 3}, Record: ledger.Record{First: 1, Member: 1, Incarnation: owner.Incarnation}}
	if err := j.write(&w, ledger.Span{From: 0, To: ledger.BlockBytes}); err != nil || j.direct {
		t.Fatalf("direct %v: %v", j.direct, err)
	}
	if at := readWAL(dir, &owner); at.Err != nil || len(at.Found) != 1 || at.Found[0].Link != w.Link {
		t.Fatalf("%+v", at)
	}
}

// While a full disk blocks draining, batches are rejected without side effects once the WAL is
// full. Appends resume when space is freed, and closing the log before then loses nothing.
func TestWALIsNotDrainedToFullDisk(t *testing.T) {
	t.Parallel()
	opt := testOptions(t, t.TempDir())
	opt.MemTableBytes = minMemTableBytes
	free := opt.room()
	l := mustOpen(t, opt)
	// The disk filled up after the last check.
	l.space.cachedUntil, l.space.recheckAfter = time.Hour, time.Hour
	free.Store(opt.ReserveBytes/2 - 1)
	es := storagetest.Entries(1, 1000, 2, 100)
	n := 0
	for ; n < len(es); n++ {
		err := l.Append(storage.Batch{HardState: hs(2, 1, 0), TruncateAfter: uint64(n), Entries: es[n : n+1]})
		if errors.Is(err, storage.ErrNoSpace) {
			break
		}
		must(t, err)
	}
	if n < 100 || n == len(es) {
		t.Fatalf("%d batches were accepted", n)
	}
	l.Close()
	free.Store(ample)
	l = wantIntact(t, opt, es, uint64(n))
	storagetest.Append(t, l, hs(2, 1, 0), es[n:]...)
	storagetest.Want(t, l, es)
}
