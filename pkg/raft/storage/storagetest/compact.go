package storagetest

import (
	"errors"
	"fmt"
	"math"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
)

func positions(l *logHarness) {
	every := func() {
		l.Helper()
		base, last := l.model.Base.Last, l.model.Last()
		for index := base; index <= last; index++ {
			if got, err := l.Position(index); err != nil || got != l.model.Position(index) {
				l.Fatalf("Position(%d) = %+v, %v, want %+v", index, got, err, l.model.Position(index))
			}
		}
		if _, err := l.Position(last + 1); !errors.Is(err, storage.ErrUnavailable) {
			l.Fatalf("Position(%d) after the last entry: got %v, want ErrUnavailable", last+1, err)
		}
		if _, err := l.Position(base - 1); base > 0 && !errors.Is(err, storage.ErrCompacted) {
			l.Fatalf("Position(%d) before the base: got %v, want ErrCompacted", base-1, err)
		}
	}
	l.add(hs(3, 1, 4), append(append(Entries(1, 6, 1, 20), Entries(7, 9, 3, 0)...), Config(10, 3, raft.ClusterID{7}))...)
	every()
	// Replacing an entry changes its position and all later positions.
	l.add(hs(4, 1, 4), Entries(8, 10, 4, 3)...)
	every()
	l.restart()
	every()
	l.compact(4)
	every()
	l.restart()
	every()
	// A log whose prefix came from a snapshot reaches the same position as a log that stored every
	// entry.
	base := l.model.Position(9)
	l.write(storage.Batch{HardState: hs(4, 1, 9), TruncateAfter: 9, Base: &base, Entries: Entries(10, 10, 4, 3)})
	every()
}

func bytesCounted(l *logHarness) {
	if _, ok := l.Log.(storage.Sizer); !ok { // the model checks Bytes after each step
		l.Fatal("log does not implement storage.Sizer, which compaction policies require")
	}
	l.add(hs(1, 1, 20), append(Entries(1, 40, 1, 100), Entries(41, 50, 1, 0)...)...)
	l.add(hs(2, 1, 20), Entry(46, 2, 1000))
	l.compact(20)
	l.restart()
	l.add(hs(2, 1, 20), Entry(47, 2, 7))
	l.write(storage.Batch{HardState: hs(9, 1, 0), TruncateAfter: 90, Base: &raft.Mark{Last: 90, LastTerm: 8}})
	l.add(hs(9, 1, 90), Entry(91, 9, 5))
}

// snapshotThenEntries simulates a follower that catches up after a long outage: it installs a
// snapshot and then appends the following entries.
func snapshotThenEntries(l *logHarness) {
	l.add(hs(1, 1, 3), Entries(1, 5, 1, 9)...)
	base, cluster := raft.Mark{Last: 1000, LastTerm: 4, Hash: storage.Hash{5}}, raft.ClusterID{6}
	l.write(storage.Batch{HardState: hs(4, 2, 0), TruncateAfter: 1000, Base: &base, ClusterID: cluster})
	l.add(hs(4, 2, 1000), Entries(1001, 1020, 4, 9)...)
	l.add(hs(5, 2, 1004), Entries(1021, 1024, 5, 9)...)
	l.restart()
}

func installs(l *logHarness) {
	for _, c := range []struct {
		name   string
		have   []raft.Entry
		commit uint64
		base   raft.Mark
		es     []raft.Entry
	}{
		{name: "into an empty log", base: raft.Mark{Last: 7, LastTerm: 3}},
		{name: "into an empty log, with entries", base: raft.Mark{Last: 7, LastTerm: 3}, es: Entries(8, 30, 3, 9)},
		{name: "at index 1", base: raft.Mark{Last: 1, LastTerm: 1}},
		{
			name:   "beyond the end",
			have:   Entries(1, 20, 2, 9),
			commit: 20,
			base:   raft.Mark{Last: 3000, LastTerm: 3},
			es:     Entries(3001, 3002, 5, 9),
		},
		{
			name: "directly after the end",
			have: Entries(1, 20, 2, 9),
			base: raft.Mark{Last: 21, LastTerm: 2},
			es:   Entries(22, 23, 4, 9),
		},
		// Keys 13 to 40 still exist but do not belong to the log after the new base.
		{
			name:   "inside a log with lower terms",
			have:   Entries(1, 40, 2, 30),
			commit: 5,
			base:   raft.Mark{Last: 12, LastTerm: 3},
		},
		{
			name:   "inside, with entries",
			have:   Entries(1, 40, 2, 30),
			commit: 12,
			base:   raft.Mark{Last: 12, LastTerm: 3},
			es:     Entries(13, 15, 4, 9),
		},
		{
			name:   "inside a log with higher terms",
			have:   append(Entries(1, 5, 1, 9), Entries(6, 40, 4, 9)...),
			commit: 5,
			base:   raft.Mark{Last: 12, LastTerm: 2},
			es:     Entries(13, 13, 3, 9),
		},
	} {
		l.Logf("%s", c.name) // identifies the failing case
		// All cases share one store, so offset each case's indexes to start after the previous
		// case.
		shift, terms := l.model.Last(), l.model.HardState.Term
		move := func(es []raft.Entry) (out []raft.Entry) {
			for _, e := range es {
				out = append(out, Entry(e.Index+shift, e.Term+terms, len(e.Data)))
			}
			return out
		}
		have := move(c.have)
		es := move(c.es)
		base := c.base
		base.Last += shift
		base.LastTerm += terms
		base.Hash = storage.Hash{byte(shift), 1}
		term, commit := terms+6, uint64(0)
		if c.commit > 0 {
			commit = c.commit + shift
		}
		if len(have) > 0 {
			l.add(hs(term, 1, commit), have...)
		}
		l.write(storage.Batch{
			HardState:     hs(term, 1, 0),
			TruncateAfter: base.Last,
			Base:          &base,
			ClusterID:     raft.ClusterID{byte(term)},
			Entries:       es,
		})
		l.restart()
		// Replaced entries must not reappear when the log grows past them.
		l.add(hs(term, 1, base.Last), Entry(base.Last+uint64(len(es))+1, term, 4))
		l.restart()
	}
}

func installsRejected(l *logHarness) {
	l.add(hs(3, 0, 5), Entries(1, 9, 2, 8)...)
	mark := func(last, term uint64) *raft.Mark { return &raft.Mark{Last: last, LastTerm: term} }
	l.rejects(map[string]storage.Batch{
		"base below commit index":         {HardState: hs(3, 0, 0), TruncateAfter: 4, Base: mark(4, 3)},
		"zero base":                       {HardState: hs(3, 0, 0), Base: mark(0, 0)},
		"base without a term":             {HardState: hs(3, 0, 0), TruncateAfter: 20, Base: mark(20, 0)},
		"TruncateAfter differs from base": {HardState: hs(3, 0, 0), TruncateAfter: 9, Base: mark(20, 3)},
		"gap after base": {
			HardState:     hs(3, 0, 0),
			TruncateAfter: 20,
			Base:          mark(20, 3),
			Entries:       Entries(22, 22, 3, 1),
		},
		"entry term below base term": {
			HardState:     hs(3, 0, 0),
			TruncateAfter: 20,
			Base:          mark(20, 3),
			Entries:       Entries(21, 21, 2, 1),
		},
		"hard state term below base term": {HardState: hs(3, 0, 0), TruncateAfter: 20, Base: mark(20, 4)},
		"decreasing hard state term":      {HardState: hs(2, 0, 0), TruncateAfter: 20, Base: mark(20, 2)},
	})
	l.restart()
}

func compacts(l *logHarness) {
	l.add(hs(3, 1, 3050), append(Entries(1, 3000, 1, 9), Entries(3001, 3100, 3, 9)...)...)
	for _, index := range []uint64{1, 1, 0, 2, 2500, 2500, 3000, 2999, 3050} {
		l.compact(index)
		if index%2 == 0 {
			l.restart()
		}
	}
	// The log still accepts appends and truncation above the commit index.
	l.add(hs(5, 1, 3050), Entries(3051, 3060, 4, 7)...)
	l.add(hs(5, 1, 3060), Entries(3061, 3064, 5, 7)...)
	l.compact(3060)
	l.restart()
}

func compactsRejected(l *logHarness) {
	rejects := func(what string, index uint64) {
		l.Helper()
		if err := l.Compact(index); !errors.Is(err, storage.ErrBadBatch) {
			l.Errorf("%s: Compact(%d) = %v, want ErrBadBatch", what, index, err)
		}
	}
	rejects("empty log", 1)
	l.add(hs(2, 0, 5), Entries(1, 9, 2, 8)...)
	for _, index := range []uint64{6, 9, 10, math.MaxUint64} {
		rejects("above commit index 5", index)
	}
	l.truncate(hs(2, 0, 9), 9)
	rejects("last entry", 9)
	l.compact(7)
	l.rejects(map[string]storage.Batch{
		"truncation before the base":  {HardState: hs(3, 0, 0), TruncateAfter: 5, Entries: Entries(6, 6, 3, 1)},
		"truncation of the whole log": {HardState: hs(3, 0, 0)},
	})
}

func compactsConfigs(l *logHarness) {
	one, two := raft.ClusterID{1}, raft.ClusterID{2}
	l.add(hs(2, 0, 7), Config(1, 1, one), Entry(2, 1, 3), Config(3, 2, two), Entry(4, 2, 3),
		Config(5, 2, two), Entry(6, 2, 1), Entry(7, 2, 1))
	for _, upTo := range []uint64{1, 3, 4, 5, 6} {
		l.compact(upTo)
		l.restart()
		l.restart()
	}
}

// compactsConcurrently appends, compacts and reads in three goroutines. Each read must return
// correct entries or ErrCompacted.
func compactsConcurrently(l *logHarness) {
	const rounds, length = 80, 50
	Append(l.T, l.Log, hs(1, 0, length), Entries(1, length, 1, 10)...)
	stop, results := make(chan struct{}), make(chan error, 2)
	loop := func(step func() error) {
		for n := 1; ; n++ {
			if err := step(); err != nil {
				results <- fmt.Errorf("step %d: %w", n, err)
				return
			}
			select {
			case <-stop:
				results <- nil
				return
			default:
			}
		}
	}
	var upTo uint64
	go loop(func() error {
		for { // compact as far as possible
			err := l.Compact(upTo + 7)
			if errors.Is(err, storage.ErrBadBatch) {
				return nil
			}
			if err != nil {
				return err
			}
			upTo += 7
		}
	})
	read := uint64(1)
	go loop(func() error {
		es, err := l.Entries(read, math.MaxUint64, 3000)
		if wrong := Equal(Entries(read, read+uint64(len(es))-1, 1, 10), es); wrong != nil {
			return wrong
		}
		switch {
		case errors.Is(err, storage.ErrCompacted):
			read += length
			return nil
		case errors.Is(err, storage.ErrUnavailable):
			return nil
		}
		if _, posErr := l.Position(read); posErr != nil && !errors.Is(posErr, storage.ErrCompacted) {
			return posErr
		}
		read += uint64(len(es))
		return err
	})
	for g := uint64(1); g < rounds; g++ {
		Append(l.T, l.Log, hs(1, 0, g*length), Entries(g*length+1, (g+1)*length, 1, 10)...)
	}
	close(stop)
	if err := errors.Join(<-results, <-results); err != nil {
		l.Fatal(err)
	}
	if upTo == 0 {
		l.Error("no entries were compacted")
	}
	WantBehind(l.T, l.Log, upTo, Entries(upTo+1, rounds*length, 1, 10))
}
