package badgerlog

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/crash"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
	"github.com/coordd/coordd/pkg/raft/storage/internal/disk"
	"github.com/coordd/coordd/pkg/raft/storage/ledger"
	"github.com/coordd/coordd/pkg/raft/storage/storagetest"
)

// A batch's mark is reported only after the batch is durable: with the next batch, when the log is
// idle, or on Close.
func TestMarkIsReportedAfterDurability(t *testing.T) {
	t.Parallel()
	l := mustOpen(t, testOptions(t, t.TempDir()))
	es := storagetest.Entries(1, 9, 1, 10)
	at := (&storagetest.Model{Log: es}).Position
	last := uint64(0)
	for _, c := range []struct {
		es   []raft.Entry
		mark uint64
	}{{es[:3], 0}, {es[3:5], 3}, {es[5:6], 5}} {
		l.mu.Lock() // keep the timer from updating the mark
		l.timer.Stop()
		l.mu.Unlock()
		storagetest.Append(t, l, hs(1, 1, 0), c.es...)
		slot, mark := l.Mark()
		if mark != at(c.mark) && mark != at(c.es[len(c.es)-1].Index) {
			t.Fatalf("unexpected mark %+v for a batch that starts after index %d", mark, c.mark)
		}
		if slot <= last {
			t.Fatalf("slot %d after %d", slot, last)
		}
		last = slot
	}
	testenv.Eventually(t, "the mark follows", func() bool { _, m := l.Mark(); return m == at(6) })
	storagetest.Append(t, l, hs(1, 1, 0), es[6:]...)
	l.Close()
	if s := slotsOf(t, l.opt.Dir).Latest; s.Mark != at(9) || !s.Drained {
		t.Fatalf("slot %+v after closing", s)
	}
}

func slotsOf(t testing.TB, dir string) ledger.Slots {
	t.Helper()
	sc, slots, err := openSidecar(dir)
	must(t, err)
	sc.close()
	return slots
}

func TestEntryTooLarge(t *testing.T) {
	t.Parallel()
	opt := testOptions(t, t.TempDir())
	l := mustOpen(t, opt)
	most := l.MaxDataBytes()
	if most < int(opt.MemTableBytes)/7 {
		t.Errorf("maximum entry size %d is less than a seventh of the memtable", most)
	}
	es := []raft.Entry{storagetest.Entry(1, 1, 5), storagetest.Entry(2, 1, most+1)}
	if err := l.Append(storage.Batch{HardState: hs(1, 1, 0), Entries: es}); !errors.Is(err, storage.ErrTooLarge) {
		t.Fatalf("%v, want ErrTooLarge", err)
	}
	storagetest.Want(t, l, nil)
	// Entries of the maximum size, alone and mixed with others.
	es = []raft.Entry{storagetest.Entry(1, 1, most), storagetest.Entry(2, 1, 1), storagetest.Entry(3, 1, most), storagetest.Entry(4, 1, most)}
	storagetest.Append(t, l, hs(1, 1, 0), es...)
	storagetest.Want(t, l, es)
	l.Close()
	l = mustOpen(t, opt)
	storagetest.Want(t, l, es)
	l.Close()
}

func TestDiskFull(t *testing.T) {
	t.Parallel()
	opt := testOptions(t, t.TempDir())
	opt.BallastBytes = 1 << 20
	free := opt.room()
	l := mustOpen(t, opt)
	ballast := filepath.Join(opt.Dir, ballastName)
	if info, err := os.Stat(ballast); err != nil || disk.UsedBytes(info) < opt.BallastBytes {
		t.Fatalf("ballast: %v", err)
	}
	es := storagetest.Entries(1, 3, 1, 100)
	storagetest.Append(t, l, hs(1, 1, 0), es[0])
	free.Store(opt.ReserveBytes)
	if err := l.Append(storage.Batch{HardState: hs(1, 1, 0), TruncateAfter: 1, Entries: es[1:2]}); !errors.Is(err, storage.ErrNoSpace) {
		t.Fatalf("%v, want ErrNoSpace", err)
	}
	free.Store(ample) // the rejected batch changed nothing, so a retry succeeds
	storagetest.Append(t, l, hs(1, 1, 0), es[1])
	l.Close()

	free.Store(opt.ReserveBytes - 1)
	l = mustOpen(t, opt)
	if _, err := os.Stat(ballast); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("ballast file was not deleted (%v)", err)
	}
	storagetest.Want(t, l, es[:2]) // reads still work
	l.Close()
	free.Store(1000)
	if _, err := Open(opt); !errors.Is(err, storage.ErrNoSpace) {
		t.Fatalf("%v, want ErrNoSpace", err)
	}
	free.Store(ample)
	l = mustOpen(t, opt)
	if _, err := os.Stat(ballast); err != nil {
		t.Errorf("no ballast again: %v", err)
	}
	storagetest.Append(t, l, hs(1, 1, 0), es[2])
}

// A write failure is permanent: the log neither retries nor serves entries that may not be durable.
func TestWriteFailureIsFinal(t *testing.T) {
	t.Parallel()
	boom := errors.New("boom")
	for name, fail := range map[string]func(slot, write func() error) error{
		"slot":  func(_, write func() error) error { return errors.Join(write(), boom) },
		"write": func(slot, _ func() error) error { return errors.Join(slot(), boom) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			opt := testOptions(t, t.TempDir())
			l := mustOpen(t, opt)
			es := storagetest.Entries(1, 4, 1, 10)
			storagetest.Append(t, l, hs(1, 1, 0), es[:2]...)
			l.runWrites = fail
			for range 2 {
				if err := l.Append(storage.Batch{HardState: hs(2, 1, 0), TruncateAfter: 2, Entries: es[2:]}); !errors.Is(err, boom) {
					t.Fatalf("%v, want the failure", err)
				}
				l.runWrites = runConcurrently
			}
			if _, err := l.Entries(1, 2, 1); !errors.Is(err, boom) {
				t.Fatalf("entries: %v, want the failure", err)
			}
			must(t, l.Close())
			opt.Dir = crash.Image(t, opt.Dir) // Badger stays open in this process after a failure
			l = mustOpen(t, opt)
			if s := l.State(); s.Recovering != nil || s.Last < 2 {
				t.Fatalf("state %+v", s)
			}
		})
	}
}

// A failure between batches is reported immediately.
func TestBackgroundFailureIsReportedImmediately(t *testing.T) {
	t.Parallel()
	for name, fail := range map[string]func(l *Log){
		"the sidecar": func(l *Log) { l.sidecar.f.Close() },
		"badger":      func(l *Log) { l.badger.Errorf("writeRequests: %v", os.ErrInvalid) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			opt := testOptions(t, t.TempDir())
			reported := make(chan error, 2)
			opt.Fatal = func(err error) { reported <- err }
			l := mustOpen(t, opt)
			settled(t, l)
			l.runWrites = func(slot, write func() error) error {
				defer fail(l)
				return runConcurrently(slot, write)
			}
			storagetest.Append(t, l, hs(1, 1, 0), storagetest.Entry(1, 1, 1))
			err := <-reported
			if again := l.Append(storage.Batch{HardState: hs(2, 1, 0), TruncateAfter: 1}); again == nil || again.Error() != err.Error() {
				t.Fatalf("Append: got %v, want the reported error %v", again, err)
			}
			l.Close()
			if len(reported) > 0 {
				t.Error("Fatal was called twice")
			}
		})
	}
}

func TestObserver(t *testing.T) {
	t.Parallel()
	w := &watcher{}
	opt := testOptions(t, t.TempDir())
	opt.Observer = w
	l := mustOpen(t, opt)
	storagetest.Append(t, l, hs(1, 1, 0), storagetest.Entries(1, 5, 1, 100)...)
	storagetest.Append(t, l, hs(1, 1, 0), storagetest.Entries(6, 7, 1, 100)...)
	// Changes only the commit index.
	storagetest.Write(t, l, storage.Batch{HardState: hs(1, 1, 6), TruncateAfter: 7})
	testenv.Eventually(t, "the size is measured", func() bool { l.mu.Lock(); defer l.mu.Unlock(); return w.size > 0 })
	// The first write comes from Open.
	if w.syncs != 3 || w.entries != 7 || w.bytes < 700 || len(w.recovering) != 1 || w.recovering[0] {
		t.Errorf("the observer saw %+v", w)
	}
}

// A peer that has seen a later slot reveals that the directory is a stale copy.
func TestWitnessDetectsStaleCopy(t *testing.T) {
	t.Parallel()
	opt := testOptions(t, t.TempDir())
	l := mustOpen(t, opt)
	es := storagetest.Entries(1, 30, 2, 10)
	storagetest.Append(t, l, hs(2, 1, 0), es[:10]...)
	settled(t, l)
	old := crash.Image(t, opt.Dir)
	for i := 10; i < 30; i++ {
		storagetest.Append(t, l, hs(2, 1, 0), es[i])
	}
	settled(t, l)
	slot, mark := l.Mark()
	if r, err := l.Witnessed(slot, mark); r || err != nil {
		t.Fatalf("witnessing the log's own mark started recovery: %v, %v", r, err)
	}
	l.Close()
	// For either parity, the next slot must not overwrite the latest.
	for _, seen := range []uint64{slot, slot + 1} {
		opt.Dir = crash.Image(t, old)
		l = mustOpen(t, opt)
		if s := l.State(); s.Recovering != nil {
			t.Fatalf("state %+v", s)
		}
		latest := slotsOf(t, opt.Dir).Latest.Number
		if r, err := l.Witnessed(seen, mark); !r || err != nil {
			t.Fatalf("%v, %v: want recovering", r, err)
		}
		if next, m := l.Mark(); next <= seen || m != mark {
			t.Fatalf("slot %d, mark %+v; the peer saw %d", next, m, seen)
		}
		if slots := slotsOf(t, opt.Dir); slots.Older == nil || slots.Older.Number != latest {
			t.Fatalf("latest slot was overwritten: %+v", slots)
		}
		l.Close()
		l = mustOpen(t, opt)
		if s := l.State(); s.Recovering == nil || *s.Recovering != mark {
			t.Fatalf("state %+v: recovery target was lost on restart", s)
		}
		storagetest.Append(t, l, hs(2, 1, 0), es[10:]...)
		l.Close()
		if s := mustOpen(t, opt).State(); s.Recovering != nil || s.Last != 30 {
			t.Fatalf("state %+v", s)
		}
	}
}
