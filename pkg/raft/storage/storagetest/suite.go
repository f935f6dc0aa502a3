package storagetest

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
)

// Opener opens a log. The suite calls it again only after closing the previous log.
type Opener func(t testing.TB) storage.Log

// Run runs the conformance suite for storage.Log. fresh must create an empty store.
func Run(t *testing.T, fresh func(t testing.TB) Opener) {
	for _, c := range []struct {
		name string
		run  func(*logHarness)
	}{
		{"a new log is empty", (*logHarness).restart},
		{"entries survive reopening", survivesReopen},
		{"every kind of payload, every kind of reader", payloads},
		{"empty entries", emptyEntries},
		{"entries larger than a block", largeEntries},
		{"term and vote survive reopening", hardState},
		{"reopen sees only committed", reopenCommitted},
		{"the commit index may be stored late", lazyCommit},
		{"overwrite truncates", truncates},
		{"truncation without entries", truncatesWithoutAppend},
		{"truncated terms and configurations roll back", rollsBack},
		{"committed overwrite refused", committed},
		{"invalid batches are rejected", rejected},
		{"a batch larger than a transaction", large},
		{"reads are bounded", bounded},
		{"reads during appends are consistent", concurrentReads},
		{"double close and use after close", closed},
		{"positions match the hash chain", positions},
		{"bytes are counted", bytesCounted},
		{"snapshot then entries", snapshotThenEntries},
		{"a snapshot replaces the log", installs},
		{"snapshots that contradict the log are rejected", installsRejected},
		{"compaction removes a prefix", compacts},
		{"excessive compaction is rejected", compactsRejected},
		{"compaction preserves the cluster ID", compactsConfigs},
		{"compaction during appends and reads", compactsConcurrently},
		{"log matches the model", model},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			l := &logHarness{T: t, open: fresh(t)}
			l.Log = l.open(t)
			t.Cleanup(func() { l.Close() })
			l.model.Check(t, l.Log)
			c.run(l)
		})
	}
}

// logHarness wraps a log under test across restarts, and compares it with a model after each step.
type logHarness struct {
	*testing.T
	storage.Log
	open  Opener
	model Model
}

// write appends a batch and fails the test on error.
func (l *logHarness) write(b storage.Batch) {
	l.Helper()
	Write(l.T, l.Log, b)
	l.model.Append(b)
	l.model.CheckContent(l.T, l.Log)
}

// add appends es, truncating any existing entries from the index of es[0].
func (l *logHarness) add(h raft.HardState, es ...raft.Entry) {
	l.Helper()
	l.write(storage.Batch{HardState: h, TruncateAfter: es[0].Index - 1, Entries: es})
}

// truncate removes the entries after an index.
func (l *logHarness) truncate(h raft.HardState, after uint64) {
	l.Helper()
	l.write(storage.Batch{HardState: h, TruncateAfter: after})
}

// compact compacts the log up to index and fails the test on error.
func (l *logHarness) compact(index uint64) {
	l.Helper()
	Compact(l.T, l.Log, index)
	l.model.Compact(index)
	l.model.CheckContent(l.T, l.Log)
}

// rejects verifies that each invalid batch fails with ErrBadBatch and leaves the log unchanged.
func (l *logHarness) rejects(bad map[string]storage.Batch) {
	l.Helper()
	for name, b := range bad {
		if err := l.Append(b); !errors.Is(err, storage.ErrBadBatch) {
			l.Errorf("%s: got %v, want ErrBadBatch", name, err)
		}
	}
	l.model.CheckContent(l.T, l.Log)
}

func (l *logHarness) restart() {
	l.Helper()
	was := l.State().Incarnation
	if err := l.Close(); err != nil {
		l.Fatalf("close: %v", err)
	}
	l.Log = l.open(l.T)
	l.model.Check(l.T, l.Log)
	if got := l.State().Incarnation; got != was || got.IsZero() {
		l.Fatalf("got incarnation %v after restart, want %v", got, was)
	}
}

func hs(term uint64, vote raft.MemberID, commit uint64) raft.HardState {
	return raft.HardState{Term: term, Vote: vote, Commit: commit}
}

func survivesReopen(l *logHarness) {
	es := append(Entries(1, 5, 1, 20), Entries(6, 9, 3, 0)...)
	es[3].Kind = raft.EntryNoOp
	es[4].Time = math.MaxInt64
	es[4].Wall = -1
	l.add(hs(1, 1, 0), es[:5]...)
	l.add(hs(3, 2, 4), es[5:7]...)
	l.add(hs(3, 2, 6), es[7:]...)
	l.restart()
	l.add(hs(4, 0, 9), Entry(10, 4, 3))
}

func payloads(l *logHarness) {
	var es []raft.Entry
	for _, size := range []int{0, 1, 127, 4096, 5000, 65537} {
		for range 3 {
			es = append(es, Entry(uint64(len(es))+1, 1, size))
		}
	}
	l.add(hs(1, 1, 0), es...)
	for range 2 {
		for i := range es {
			lo := es[i].Index
			got, err := l.Entries(lo, lo+1, 0) // first entry only
			if err := errors.Join(err, Equal(es[i:i+1], got)); err != nil {
				l.Fatalf("entry %d: %v", lo, err)
			}
			got, err = l.Entries(lo, uint64(len(es))+1, math.MaxInt32) // all entries
			if err := errors.Join(err, Equal(es[i:], got)); err != nil {
				l.Fatalf("entries from %d: %v", lo, err)
			}
			if _, err := l.Entries(lo, lo, 1); err == nil { // empty range
				l.Fatalf("reading an empty range at index %d succeeded, want an error", lo)
			}
		}
		l.restart()
	}
}

// emptyEntries verifies that entries without data are stored and keep their kind, which
// distinguishes a leader's no-op from an empty command.
func emptyEntries(l *logHarness) {
	var es []raft.Entry
	for i := uint64(1); i <= 20; i++ {
		es = append(es, raft.Entry{Index: i, Term: 1 + i/7, Kind: raft.EntryKind(i % 2)})
	}
	es[9].Data = []byte{} // equivalent to nil
	l.add(hs(3, 1, 0), es[:1]...)
	l.add(hs(3, 1, 0), es[1:]...)
	l.restart()
	base := l.model.Position(20)
	l.write(storage.Batch{HardState: hs(3, 1, 20), TruncateAfter: 20, Base: &base})
	l.add(hs(3, 1, 20), raft.Entry{Index: 21, Term: 3})
	l.restart()
}

// largeEntries verifies that an entry may exceed the store's block size.
func largeEntries(l *logHarness) {
	for i, n := range []int{4095, 4096, 4097, 1, 32 << 10, 64 << 10, 100_000, 120_000, 0, 120_000} {
		l.add(hs(1, 1, 0), Entry(uint64(i)+1, 1, n))
	}
	l.restart()
}

// reopenCommitted verifies that a restart reports only the stored commit index, and that a new
// leader can overwrite only the entries above it.
func reopenCommitted(l *logHarness) {
	l.add(hs(1, 1, 0), Entries(1, 4, 1, 20)...)
	l.add(hs(1, 1, 3), Entries(5, 10, 1, 20)...)
	l.restart()
	l.add(hs(1, 1, 6), Entry(11, 1, 20))
	for range 2 {
		l.restart()
		l.rejects(map[string]storage.Batch{
			"overwriting entry 6": {HardState: hs(2, 1, 0), TruncateAfter: 5, Entries: Entries(6, 6, 2, 1)},
		})
	}
	// A new leader may permanently overwrite uncommitted entries.
	l.add(hs(2, 1, 6), Entry(7, 2, 20))
	l.restart()
}

func hardState(l *logHarness) {
	for _, h := range []raft.HardState{
		{Term: 1}, {Term: 1, Vote: 3}, {Term: 7, Vote: 2, Promise: 300 * time.Millisecond}, {Term: 8, Promise: time.Second},
	} {
		l.truncate(h, 0)
		l.restart()
	}
	l.rejects(map[string]storage.Batch{"lower term": {HardState: raft.HardState{Term: 7}}})
	l.truncate(hs(8, 2, 0), 0)
	l.rejects(map[string]storage.Batch{"second vote": {HardState: hs(8, 3, 0)}})
}

func lazyCommit(l *logHarness) {
	l.add(hs(2, 1, 0), Entries(1, 6, 2, 4)...)
	l.truncate(hs(2, 1, 5), 6)
	// The commit index takes effect before it is persisted, and survives a clean shutdown.
	l.rejects(map[string]storage.Batch{"truncating committed entries": {HardState: hs(2, 1, 5), TruncateAfter: 3}})
	l.restart()
}

func truncates(l *logHarness) {
	l.add(hs(4, 0, 0), append(Entries(1, 8, 2, 30), Entries(9, 20, 4, 30)...)...)
	l.add(hs(5, 0, 4), Entries(11, 12, 5, 10)...)
	l.restart()
	// Truncated entries must not reappear when the log grows past them.
	l.add(hs(6, 0, 4), Entries(13, 15, 6, 10)...)
	l.restart()
	// A later leader may replace them with entries from a lower term (figure 7 of the Raft paper).
	l.add(hs(7, 0, 4), Entry(9, 3, 99))
	l.restart()
}

func truncatesWithoutAppend(l *logHarness) {
	l.add(hs(1, 0, 0), Entries(1, 8, 1, 8)...)
	for _, to := range []uint64{5, 5, 0} {
		l.truncate(hs(2, 0, 0), to)
		l.restart()
	}
	l.add(hs(2, 0, 0), Entry(1, 2, 5))
}

func rollsBack(l *logHarness) {
	one, two := raft.ClusterID{1}, raft.ClusterID{2}
	l.add(hs(4, 0, 0), Config(1, 1, one), Entry(2, 1, 3), Config(3, 2, one), Entry(4, 2, 3), Config(5, 4, two))
	for _, after := range []uint64{5, 4, 2, 0} {
		l.truncate(hs(5, 0, 0), after)
		l.restart()
	}
}

func committed(l *logHarness) {
	l.add(hs(1, 0, 4), Entries(1, 6, 1, 8)...)
	for range 2 {
		l.rejects(map[string]storage.Batch{
			"overwriting 3": {HardState: hs(2, 0, 4), TruncateAfter: 2, Entries: Entries(3, 3, 2, 8)},
			"overwriting 4": {HardState: hs(2, 0, 4), TruncateAfter: 3, Entries: Entries(4, 4, 2, 8)},
		})
		l.restart()
	}
	l.add(hs(2, 0, 4), Entry(5, 2, 8))
}

func rejected(l *logHarness) {
	l.add(hs(2, 0, 0), Entries(1, 3, 2, 8)...)
	l.rejects(map[string]storage.Batch{
		"gap before the batch": {HardState: hs(2, 0, 0), TruncateAfter: 4, Entries: Entries(5, 5, 2, 1)},
		"wrong index":          {HardState: hs(2, 0, 0), TruncateAfter: 3, Entries: Entries(5, 5, 2, 1)},
		"gap within the batch": {
			HardState:     hs(2, 0, 0),
			TruncateAfter: 3,
			Entries:       []raft.Entry{Entry(4, 2, 1), Entry(6, 2, 1)},
		},
		"decreasing term":                  {HardState: hs(2, 0, 0), TruncateAfter: 3, Entries: Entries(4, 4, 1, 1)},
		"hard state term below entry term": {HardState: hs(2, 0, 0), TruncateAfter: 3, Entries: Entries(4, 4, 3, 1)},
		"invalid configuration": {
			HardState:     hs(2, 0, 0),
			TruncateAfter: 3,
			Entries:       []raft.Entry{{Index: 4, Term: 2, Kind: raft.EntryConfig, Data: []byte{99}}},
		},
	})
	l.add(hs(2, 0, 0), Entry(4, 2, 8))
}

func large(l *logHarness) {
	l.add(hs(2, 1, 0), append(Entries(1, 12000, 1, 3), Entries(12001, 12020, 2, 64<<10)...)...)
	l.restart()
	l.add(hs(3, 1, 9), Entries(11001, 24000, 3, 5)...)
	l.restart()
}

func bounded(l *logHarness) {
	es := Entries(1, 50, 1, 52) // 100 bytes each, including the per-entry overhead
	l.add(hs(1, 0, 0), es...)
	for _, c := range []struct {
		lo, hi uint64
		bytes  int
		want   int
	}{
		{1, 51, 0, 1}, {1, 51, -1, 1}, {1, 51, 99, 1}, {1, 51, 100, 1}, {1, 51, 199, 1},
		{1, 51, 200, 2}, {7, 51, 1000, 10}, {7, 9, 1000, 2}, {50, 99, 1000, 1}, {45, math.MaxUint64, 1 << 20, 6},
	} {
		got, err := l.Entries(c.lo, c.hi, c.bytes)
		if err := errors.Join(err, Equal(es[c.lo-1:int(c.lo)-1+c.want], got)); err != nil {
			l.Errorf("entries %d to %d within %d bytes: %v", c.lo, c.hi, c.bytes, err)
		}
	}
	for _, c := range [][2]uint64{{51, 52}, {52, 60}, {3, 3}, {4, 3}} {
		if _, err := l.Entries(c[0], c[1], 10); !errors.Is(err, storage.ErrUnavailable) {
			l.Errorf("entries %v: got %v, want ErrUnavailable", c, err)
		}
	}
}

// concurrentReads repeatedly overwrites the same indexes with increasing terms, and verifies that a
// concurrent reader never sees a gap or a decreasing term.
func concurrentReads(l *logHarness) {
	const generations, length = 60, 40
	Append(l.T, l.Log, hs(1, 0, 0), Entries(1, length, 1, 10)...)
	stop, result := make(chan struct{}), make(chan error, 1)
	go func() {
		var reads int
		defer func() { result <- nil }()
		for {
			select {
			case <-stop:
				if reads > 0 {
					return
				}
			default:
			}
			reads++
			es, err := l.Entries(1, length+1, math.MaxInt32)
			if err != nil {
				result <- fmt.Errorf("read %d: %w", reads, err)
				return
			}
			for i := range es {
				if es[i].Index != uint64(i)+1 || !bytes.Equal(es[i].Data, Entry(es[i].Index, es[i].Term, 10).Data) ||
					i > 0 && es[i].Term < es[i-1].Term {
					result <- fmt.Errorf("read %d: entry %d is %+v", reads, i, es[i])
					return
				}
			}
			l.Mark()
			l.State()
		}
	}()
	for g := uint64(2); g <= generations; g++ {
		from := g%length + 1
		Append(l.T, l.Log, hs(g, 0, 0), Entries(from, from+g%7, g, 10)...)
	}
	close(stop)
	if err := <-result; err != nil {
		l.Fatal(err)
	}
}

func closed(l *logHarness) {
	l.add(hs(1, 0, 0), Entry(1, 1, 1))
	for range 2 {
		if err := l.Close(); err != nil {
			l.Fatalf("close: %v", err)
		}
	}
	if err := l.Append(storage.Batch{HardState: hs(1, 0, 0), TruncateAfter: 1}); !errors.Is(err, storage.ErrClosed) {
		l.Errorf("Append: got %v, want ErrClosed", err)
	}
	if _, err := l.Entries(1, 2, 1); !errors.Is(err, storage.ErrClosed) {
		l.Errorf("Entries: got %v, want ErrClosed", err)
	}
	l.State()
	l.Mark()
}
