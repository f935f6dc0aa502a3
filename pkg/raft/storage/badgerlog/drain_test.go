package badgerlog

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
	"github.com/coordd/coordd/pkg/raft/storage/internal/badgerview"
	"github.com/coordd/coordd/pkg/raft/storage/ledger"
	"github.com/coordd/coordd/pkg/raft/storage/storagetest"
)

// When the WAL releases a write, the memtable file that holds the write has a durable name.
func TestDrainSyncsNewMemtableFiles(t *testing.T) {
	t.Parallel()
	opt := testOptions(t, t.TempDir())
	opt.MemTableBytes = minMemTableBytes
	var durable sync.Map
	opt.syncDir = func(dir *os.File) error {
		files, err := filesIn(dir.Name(), badgerview.MemtableSuffix)
		for _, f := range files {
			durable.Store(f.Name(), true)
		}
		return err
	}
	l := mustOpen(t, opt)
	seen := map[string]bool{}
	for i := uint64(1); len(seen) < 3; i += 100 {
		// Larger entries would fill the value log instead.
		storagetest.Append(t, l, hs(1, 1, 0), storagetest.Entries(i, i+99, 1, 100)...)
		drained(t, l)
		files := globFiles(t, filepath.Join(opt.Dir, badgerDir), "*"+badgerview.MemtableSuffix)
		newest := filepath.Base(files[len(files)-1])
		if _, ok := durable.Load(newest); !ok {
			t.Fatalf("entry %d was drained to %s, whose directory entry is not synced", i, newest)
		}
		seen[newest] = true
	}
}

// A failed directory sync fails the log and leaves the entries in the WAL. Replay needs the same
// sync.
func TestDirectorySyncFailureKeepsWAL(t *testing.T) {
	t.Parallel()
	boom := errors.New("boom")
	opt := testOptions(t, t.TempDir())
	var failing atomic.Bool
	opt.syncDir = func(*os.File) error {
		if failing.Load() {
			return boom
		}
		return nil
	}
	l := mustOpen(t, opt)
	drained(t, l)
	failing.Store(true)
	storagetest.Append(t, l, hs(1, 1, 0), storagetest.Entry(1, 1, 10))
	if err := l.queue.flush(true); !errors.Is(err, boom) || !errors.Is(l.err(), boom) {
		t.Fatalf("drain: %v, log: %v; want the failure", err, l.err())
	}
	must(t, l.Close())
	if slotsOf(t, opt.Dir).Latest.Drained || len(l.queue.next(l.limits)) != 1 {
		t.Fatal("the WAL released a write whose directory sync failed")
	}

	replay, _, _ := withWAL(t)
	replay.syncDir = opt.syncDir
	replay.runWrites = func(slot, write func() error) error {
		t.Error("Open wrote to the WAL before the replayed entries were durable")
		return runConcurrently(slot, write)
	}
	if l, err := Open(replay); !errors.Is(err, boom) {
		if err == nil {
			l.Close()
		}
		t.Fatalf("Open: %v, want the failure", err)
	}
}

// Parts that arrive during a transaction wait for the next full one, the timer or a flush.
func TestDrainWaitsForFullTransaction(t *testing.T) {
	t.Parallel()
	const enough = 1000
	q := newQueue(ledger.Record{}, ledger.Ring{Size: 8 * ledger.BlockBytes})
	add := func(bytes int) {
		at, err := q.reserve(bytes, false)
		must(t, err)
		q.add(part{bytes: bytes, inWAL: true}, at, enough)
	}
	want := func(when string, due bool) {
		t.Helper()
		if got := q.due(enough); got != due {
			t.Errorf("due %s = %v, want %v", when, got, due)
		}
	}
	add(enough)
	want("with a full transaction", true)
	add(1)
	q.done(1)
	want("with a small remainder", false)
	q.markAllDue()
	want("after the timer", true)
	q.done(1)
	for range 4 {
		want("with less than half of the WAL", false)
		add(1)
	}
	want("with half of the WAL", true)
}

func TestOnlyDeferrableCommandsStayInWAL(t *testing.T) {
	t.Parallel()
	const deferrableBytes = 10
	opt := testOptions(t, t.TempDir())
	opt.Deferrable = func(command []byte) bool { return len(command) == deferrableBytes }
	l := mustOpen(t, opt)
	storagetest.Append(t, l, hs(2, 1, 0), storagetest.Entries(1, 5, 1, 1)...)
	drained(t, l)
	noop := storagetest.Entries(10, 10, 2, deferrableBytes)
	noop[0].Kind = raft.EntryNoOp
	for _, c := range []struct {
		what       string
		state      raft.HardState
		entries    []raft.Entry
		deferrable bool
	}{
		{"deferrable commands", hs(2, 1, 0), storagetest.Entries(6, 7, 1, deferrableBytes), true},
		{"a truncation", hs(2, 1, 0), storagetest.Entries(7, 7, 2, deferrableBytes), false},
		{"a mixed batch", hs(2, 1, 0), append(storagetest.Entries(8, 8, 2, deferrableBytes), storagetest.Entries(9, 9, 2, 1)...), false},
		{"another kind of entry", hs(2, 1, 0), noop, false},
		{"a new term", hs(3, 1, 0), storagetest.Entries(11, 11, 3, deferrableBytes), false},
	} {
		l.commitMu.RLock() // keeps the part in the queue
		err := l.Append(storage.Batch{HardState: c.state, TruncateAfter: c.entries[0].Index - 1, Entries: c.entries})
		got := !slices.ContainsFunc(l.queue.next(l.limits), func(p part) bool { return !p.deferrable })
		l.commitMu.RUnlock()
		must(t, err)
		if got != c.deferrable {
			t.Errorf("after %s, the queue is deferrable = %v, want %v", c.what, got, c.deferrable)
		}
		if !c.deferrable {
			testenv.Eventually(t, "the drain of "+c.what, func() bool { return len(l.queue.next(l.limits)) == 0 })
		}
	}
}

func TestDeferrablePartsStartNoDrainUntilTheyFillTransaction(t *testing.T) {
	t.Parallel()
	const enough = 1000
	q := newQueue(ledger.Record{}, ledger.Ring{Size: 8 * ledger.BlockBytes})
	q.add(part{bytes: 1, deferrable: true}, ledger.Span{}, enough)
	if q.due(enough) || len(q.filled)+len(q.urgent) > 0 {
		t.Error("a small deferrable part woke the drainer, want it to wait")
	}
	q.add(part{bytes: enough, deferrable: true}, ledger.Span{}, enough)
	if !q.due(enough) || len(q.urgent) == 0 {
		t.Error("a full transaction of deferrable parts did not wake the drainer, want a drain")
	}
}
