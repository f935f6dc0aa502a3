package storagetest

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
)

// Entry returns a command entry with n bytes of data derived from index and term.
func Entry(index, term uint64, n int) raft.Entry {
	e := raft.Entry{Index: index, Term: term, Time: int64(index) * 1000, Wall: int64(index) + 5, Kind: raft.EntryCommand}
	if n > 0 {
		e.Data = bytes.Repeat([]byte{byte(index*7 + term)}, n)
	}
	return e
}

// Entries returns command entries for the indexes lo to hi, inclusive, in one term.
func Entries(lo, hi, term uint64, n int) []raft.Entry {
	var es []raft.Entry
	for i := lo; i <= hi; i++ {
		es = append(es, Entry(i, term, n))
	}
	return es
}

// Config returns a configuration entry.
func Config(index, term uint64, cluster raft.ClusterID) raft.Entry {
	c := raft.Configuration{ClusterID: cluster, Members: []raft.Member{{ID: 1, Name: "a", Address: "127.0.0.1:1"}}}
	return raft.Entry{Index: index, Term: term, Kind: raft.EntryConfig, Data: c.Encode()}
}

// Append appends es, truncating any existing entries from the index of es[0].
func Append(t testing.TB, l storage.Log, hs raft.HardState, es ...raft.Entry) {
	t.Helper()
	Write(t, l, storage.Batch{HardState: hs, TruncateAfter: es[0].Index - 1, Entries: es})
}

// Write appends a batch and fails the test on error.
func Write(t testing.TB, l storage.Log, b storage.Batch) {
	t.Helper()
	if err := l.Append(b); err != nil {
		t.Fatalf("failed to append %d entries after index %d: %v", len(b.Entries), b.TruncateAfter, err)
	}
}

// Compact compacts the log up to index and fails the test on error.
func Compact(t testing.TB, l storage.Log, index uint64) {
	t.Helper()
	if err := l.Compact(index); err != nil {
		t.Fatalf("failed to compact up to index %d: %v", index, err)
	}
}

// Want verifies that a log that was never compacted contains exactly es.
func Want(t testing.TB, l storage.Log, es []raft.Entry) {
	t.Helper()
	WantBehind(t, l, 0, es)
}

// WantBehind verifies that the log contains exactly es, starting after index base.
func WantBehind(t testing.TB, l storage.Log, base uint64, es []raft.Entry) {
	t.Helper()
	last := base + uint64(len(es))
	if len(es) > 0 {
		got, err := l.Entries(base+1, last+1, math.MaxInt32)
		if err != nil {
			t.Fatalf("failed to read entries: %v", err)
		}
		if err := Equal(es, got); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := l.Entries(last+1, last+2, 1); !errors.Is(err, storage.ErrUnavailable) {
		t.Fatalf("entry %d after the last: got %v, want ErrUnavailable", last+1, err)
	}
	if _, err := l.Entries(base, last+1, 1); !errors.Is(err, storage.ErrCompacted) {
		t.Fatalf("entry %d before the first: got %v, want ErrCompacted", base, err)
	}
}

// Equal returns an error that describes the first difference between want and got, or nil.
func Equal(want, got []raft.Entry) error {
	for i := range min(len(want), len(got)) {
		w, g := &want[i], &got[i]
		if w.Index != g.Index || w.Term != g.Term || w.Time != g.Time || w.Wall != g.Wall ||
			w.Kind != g.Kind || !bytes.Equal(w.Data, g.Data) {
			return fmt.Errorf("entry %d (-want +got):\n%.2000s", w.Index, cmp.Diff(*w, *g))
		}
	}
	if len(want) != len(got) {
		return fmt.Errorf("got %d entries, want %d", len(got), len(want))
	}
	return nil
}
