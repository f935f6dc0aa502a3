package badgerlog

import (
	"errors"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/crash"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
	"github.com/coordd/coordd/pkg/raft/storage/internal/disk"
	"github.com/coordd/coordd/pkg/raft/storage/ledger"
	"github.com/coordd/coordd/pkg/raft/storage/storagetest"
)

// stopMarkClock waits for the last mark and then stops the clock, so that no further mark is due
// until the test calls advance.
func stopMarkClock(t testing.TB, l *Log) (advance func(time.Duration)) {
	t.Helper()
	settled(t, l)
	var now atomic.Int64
	l.mu.Lock()
	defer l.mu.Unlock()
	l.now = func() time.Duration { return time.Duration(now.Load()) }
	return func(d time.Duration) { now.Add(int64(d)) }
}

// blockedMark is a log of ten entries whose mark write is blocked in its sync.
type blockedMark struct {
	*Log
	es      []raft.Entry // the log's entries, followed by ten more
	advance func(time.Duration)
	release func(error)  // ends the blocked sync with the given result
	syncs   atomic.Int32 // syncs of the hard-state file, including the blocked one
}

func blockMark(t *testing.T) *blockedMark {
	t.Helper()
	l := mustOpen(t, testOptions(t, t.TempDir()))
	b := &blockedMark{Log: l, es: storagetest.Entries(1, 20, 2, 40)}
	storagetest.Append(t, l, hs(2, 1, 0), b.es[:5]...)
	b.advance = stopMarkClock(t, l)
	result := make(chan error, 1)
	var once sync.Once
	b.release = func(err error) { once.Do(func() { result <- err }) }
	t.Cleanup(func() { b.release(nil) })
	l.mu.Lock()
	l.sidecar.sync = func(f *os.File) error {
		if b.syncs.Add(1) == 1 {
			if err := <-result; err != nil {
				return err
			}
		}
		return disk.SyncData(f)
	}
	l.mu.Unlock()
	storagetest.Append(t, l, hs(2, 1, 0), b.es[5:10]...)
	b.advance(5 * time.Millisecond)
	testenv.Eventually(t, "the mark write begins", func() bool { return b.syncs.Load() == 1 })
	return b
}

// batch returns a batch that appends the entry at index in the current term.
func (b *blockedMark) batch(index uint64) storage.Batch {
	return storage.Batch{HardState: hs(2, 1, 0), TruncateAfter: index - 1, Entries: b.es[index-1 : index]}
}

// complete appends a batch, which must not wait for the mark write.
func (b *blockedMark) complete(t *testing.T, batch storage.Batch) {
	t.Helper()
	done := inBackground(func() error { return b.Append(batch) })
	testenv.Eventually(t, "Append returns during the mark write", func() bool { return len(done) > 0 })
	must(t, <-done)
}

func inBackground(f func() error) chan error {
	done := make(chan error, 1)
	go func() { done <- f() }()
	return done
}

func TestAppendDoesNotWaitForMarkWrite(t *testing.T) {
	t.Parallel()
	b := blockMark(t)
	if _, mark := b.Mark(); mark.Last != 5 {
		t.Fatalf("mark %+v is reported before it is durable", mark)
	}
	b.complete(t, b.batch(11))
	b.complete(t, b.batch(12))
	before, _ := b.Mark()
	b.release(nil)
	testenv.Eventually(t, "the mark write ends", func() bool { b.mu.Lock(); defer b.mu.Unlock(); return b.marking == nil })
	if slot, mark := b.Mark(); slot != before || mark.Last != 11 {
		t.Fatalf("slot %d with mark %+v is reported after slot %d", slot, mark, before)
	}
	b.advance(5 * time.Millisecond)
	settled(t, b.Log)
	if s := slotsOf(t, b.opt.Dir); s.Latest.Mark.Last != 12 || s.Older.Mark.Last != 10 {
		t.Fatalf("slots %+v and %+v", s.Latest, s.Older)
	}
}

// A batch supersedes the mark write in flight, whether a crash then completes or tears that write.
func TestTruncationDuringMarkWrite(t *testing.T) {
	t.Parallel()
	b := blockMark(t)
	b.complete(t, storage.Batch{HardState: hs(2, 1, 0), TruncateAfter: 7})
	for _, torn := range []bool{false, true} {
		opt := b.opt.in(crash.Image(t, b.opt.Dir))
		s := slotsOf(t, opt.Dir).Latest
		if s.Mark.Last != 10 {
			t.Fatalf("slot %+v, want the mark in flight", s)
		}
		if torn {
			flip(t, filepath.Join(opt.Dir, sidecarName), int64(s.Number%2)*ledger.SlotBytes+20)
		}
		wantIntact(t, opt, b.es, 7).Close()
	}
}

// A busy hard-state file does not delay the evidence that the last batch was durable.
func TestDamagedTailIsDetectedDuringMarkWrite(t *testing.T) {
	t.Parallel()
	b := blockMark(t)
	close(b.drainer.stop) // keep the last batch out of Badger
	<-b.drainer.done
	t.Cleanup(func() { b.drainer = startDrainer(b.Log) })
	b.complete(t, b.batch(11))
	b.advance(5 * time.Millisecond)
	b.idle()
	opt := b.opt.in(crash.Image(t, b.opt.Dir))
	for _, w := range readWAL(opt.Dir, &b.ledger.Slot.Owner).Found {
		if w.Entries == 1 {
			flip(t, filepath.Join(opt.Dir, walName), w.Offset+int64(w.Bytes)/2)
		}
	}
	if s := mustOpen(t, opt).State(); s.Last != 10 || s.Recovering == nil || s.Recovering.Last != 11 {
		t.Fatalf("state %+v, want recovery up to index 11", s)
	}
	b.release(nil)
	settled(t, b.Log)
	if s := slotsOf(t, b.opt.Dir).Latest; s.Mark.Last != 11 {
		t.Fatalf("slot %+v, want the mark in the hard-state file too", s)
	}
}

// Each of these operations depends on the mark write in flight. If that write fails, the operation
// must not have written another slot or reported success.
func TestOperationsThatWaitForMarkWrite(t *testing.T) {
	t.Parallel()
	boom := errors.New("boom")
	for name, do := range map[string]func(b *blockedMark) error{
		"vote": func(b *blockedMark) error { return b.Append(storage.Batch{HardState: hs(3, 2, 0), TruncateAfter: 10}) },
		"install": func(b *blockedMark) error {
			return b.Append(storage.Batch{HardState: hs(3, 0, 0), TruncateAfter: 90, Base: &raft.Mark{Last: 90, LastTerm: 3}})
		},
		"overdue": func(b *blockedMark) error {
			b.advance(45 * time.Millisecond)
			return b.Append(b.batch(11))
		},
		"witness": func(b *blockedMark) error {
			slot, _ := b.Mark()
			_, err := b.Witnessed(slot+1, raft.Mark{Last: 15, LastTerm: 2})
			return err
		},
		"close": func(b *blockedMark) error { return errors.Join(b.Close(), b.err()) },
	} {
		for outcome, result := range map[string]error{"succeeds": nil, "fails": boom} {
			t.Run(name+", sync "+outcome, func(t *testing.T) {
				t.Parallel()
				b := blockMark(t)
				flight := slotsOf(t, b.opt.Dir).Latest.Number
				done := inBackground(func() error { return do(b) })
				select { // a correct log passes however long this takes
				case err := <-done:
					t.Fatalf("returned %v during the mark write", err)
				case <-time.After(200 * time.Millisecond):
				}
				b.release(result)
				if err := <-done; !errors.Is(err, result) {
					t.Fatalf("%v, want %v", err, result)
				}
				if result != nil {
					b.Close()
					if n := b.syncs.Load(); n != 1 || !errors.Is(b.err(), boom) {
						t.Fatalf("%d syncs and the failure %v, want one failed sync", n, b.err())
					}
				} else if s := slotsOf(t, b.opt.Dir); name != "overdue" && s.Older.Number != flight {
					t.Fatalf("slots %d and %d, want slot %d and a later one", s.Older.Number, s.Latest.Number, flight)
				}
			})
		}
	}
}
