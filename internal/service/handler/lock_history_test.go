package handler

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/machine"
)

// changesAt builds the transitions of one entry.
func changesAt(index uint64, names ...string) (all []machine.Change) {
	for i, name := range names {
		all = append(all, machine.Change{Namespace: "ns", Name: name, Ordinal: uint32(i + 1),
			Transition: machine.Transition{Index: index, At: int64(index) * 10, Kind: machine.TransitionGranted}})
	}
	return all
}

func placesOf(found []*machine.Change) string {
	var b strings.Builder
	for _, c := range found {
		fmt.Fprintf(&b, "%d.%d %s, ", c.Index, c.Ordinal, c.Name)
	}
	return strings.TrimSuffix(b.String(), ", ")
}

func TestHistoryResumesAfterPosition(t *testing.T) {
	t.Parallel()
	h := NewHistory(4)
	h.Add(changesAt(5, "a", "b", "a/1"))
	h.Add(changesAt(7, "a"))
	h.Add([]machine.Change{{Namespace: "other", Name: "a", Ordinal: 1, Transition: machine.Transition{Index: 8, At: 80}}})
	for _, tc := range []struct {
		after    position
		prefix   string
		limit    int
		want     string
		complete bool
	}{
		{endOfEntry(4), "", 9, "5.1 a, 5.2 b, 5.3 a/1, 7.1 a", true},
		{endOfEntry(3), "", 9, "5.1 a, 5.2 b, 5.3 a/1, 7.1 a", false},
		{position{5, 1}, "", 9, "5.2 b, 5.3 a/1, 7.1 a", true},
		{position{5, 3}, "", 9, "7.1 a", true},
		{endOfEntry(5), "", 9, "7.1 a", true},
		{endOfEntry(6), "", 9, "7.1 a", true},
		{endOfEntry(7), "", 9, "", true},
		{endOfEntry(4), "a", 2, "5.1 a, 5.3 a/1", true},
		{endOfEntry(4), "c", 9, "", true},
	} {
		found, complete := h.Of("ns").after(tc.after, tc.prefix, tc.limit)
		if got := placesOf(found); got != tc.want || complete != tc.complete {
			t.Errorf("behind %v with %q: %s, complete %t; want %s, %t", tc.after, tc.prefix, got, complete, tc.want, tc.complete)
		}
	}
	if got := slices.Collect(h.Since(70)); len(got) != 2 || got[0].Index != 7 || got[1].Index != 8 {
		t.Errorf("since 70: %v", got)
	}
}

// The oldest transitions are evicted, by count and by size, and a reader at an evicted position
// gets an incomplete result.
func TestHistoryIsBounded(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct{ value, most, least int }{
		"many":  {0, historyLength, historyLength},
		"large": {4096, historyBytes / 4096, historyBytes/4096 - 100},
	} {
		h := NewHistory(0)
		last := uint64(2*historyLength + 3)
		for i := range last {
			c := changesAt(i+1, "a")
			c[0].Value = make([]byte, tc.value)
			h.Add(c)
		}
		n := h.changes.Len()
		if n > tc.most || n < tc.least || h.bytes > historyBytes {
			t.Errorf("%s: %d transitions in %d bytes", name, n, h.bytes)
		}
		gone := last - uint64(n)
		if _, complete := h.Of("ns").after(endOfEntry(gone), "", 1); !complete {
			t.Errorf("%s: behind entry %d something seems to be missing", name, gone)
		}
		if found, complete := h.Of("ns").after(endOfEntry(gone-1), "", 1); complete || found[0].Index != gone+1 {
			t.Errorf("%s: behind entry %d nothing seems to be missing, %s", name, gone-1, placesOf(found))
		}
	}
}

// A busy namespace does not evict the latest transitions of a quiet one, and does not make an idle
// one's history incomplete.
func TestHistoryKeepsTransitionsOfQuietNamespace(t *testing.T) {
	t.Parallel()
	h := NewHistory(0)
	index := uint64(0)
	add := func(ns string, n int, at time.Duration) {
		for range n {
			index++
			c := changesAt(index, "a")
			c[0].Namespace = ns
			c[0].At = int64(at)
			h.Add(c)
		}
	}
	expect := func(ns string, after uint64, want int, wantComplete bool) {
		t.Helper()
		found, complete := h.Of(ns).after(endOfEntry(after), "", 2*historyLength)
		if len(found) != want || complete != wantComplete {
			t.Errorf("%s has %d transitions after entry %d, complete: %t; want %d and %t",
				ns, len(found), after, complete, want, wantComplete)
		}
	}
	add("quiet", reservedLength+1, 0)
	add("busy", 3*historyLength, 0)
	expect("quiet", 1, reservedLength, true)
	expect("quiet", 0, reservedLength, false)
	expect("idle", 0, 0, true)
	expect("busy", 0, historyLength, false)

	add("busy", 1, 2*reservedTime)
	expect("quiet", reservedLength, 0, false)
	expect("quiet", reservedLength+1, 0, true)
	for i := range 3 * historyLength {
		add(fmt.Sprint("ns", i), 1, 2*reservedTime)
	}
	if bytes := h.reserves.Total(); bytes > historyBytes || len(h.spaces) > historyLength+historyBytes/changeOverhead {
		t.Errorf("the reserves have %d bytes in %d namespaces, want at most %d bytes", bytes, len(h.spaces), historyBytes)
	}
}
