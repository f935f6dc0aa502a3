package machine

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/protocol/version"
)

// For each command version, testdata holds output from the last binary with that version:
// log entries, a hash of the resulting replies and events (and, from version 2 on, transitions),
// and an intermediate snapshot. The version 4 snapshot has a semaphore over its limit. Version 5
// has takes of both live and ended sessions, version 6 has marks, and version 7 has recent takes
// and their terms. v7b adds abandoned nonces, guest seqs and short worker leases. Version 8 has
// spent nonces. Version 9 has job records and a canceled grant. Version 10 has shard groups.
// Version 11 has quotas, and rejections that depend on the byte charges.
// v11b has fence advances, which need no snapshot format. Version 12 has a finished upgrade.
// v12b adds the cluster secret, and a take that predates it. Each later version has the finishes
// of all releases up to its own, and a log of a new cluster; see TestWriteSample.
//
// The results-*.sha256 hashes omit Detail.Text, which may differ between releases.

// The command formats between releases 0.3.0 and 0.4.0.
const (
	forgetFormat = 8
	jobsFormat   = 9
	shardsFormat = 10
)

// withoutText returns a copy of r without the error text.
func withoutText(r Reply) Reply {
	if r.Detail != nil {
		detail := *r.Detail
		detail.Text = ""
		r.Detail = &detail
	}
	return r
}

// applyWithoutText applies e and omits the error texts from the replies.
func applyWithoutText(m *Machine, e Entry) Result {
	result := m.Apply(e)
	for i, r := range result.Replies {
		result.Replies[i] = withoutText(r)
	}
	return result
}

func replicaHash(m *Machine) [32]byte {
	sum, _ := m.Live().ReplicaHash(func() bool { return true })
	return sum
}

// goldenEntries calls f for each entry of a version.
func goldenEntries(t *testing.T, version string, f func(Entry)) {
	t.Helper()
	file, err := os.Open("testdata/entries-" + version + ".jsonl")
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	for lines := bufio.NewScanner(file); lines.Scan(); {
		var e Entry
		if err := json.Unmarshal(lines.Bytes(), &e); err != nil {
			t.Fatal(err)
		}
		f(e)
	}
}

// sampleNames returns the name of each sample log, such as v7b.
func sampleNames(t *testing.T) (names []string) {
	files, err := filepath.Glob("testdata/entries-v*.jsonl")
	if err != nil || len(files) == 0 {
		t.Fatalf("Glob returned %d sample logs and %v, want some", len(files), err)
	}
	for _, file := range files {
		names = append(names, strings.TrimSuffix(strings.TrimPrefix(filepath.Base(file), "entries-"), ".jsonl"))
	}
	return names
}

// goldenResults applies a sample log, and returns the hash of its results.
func goldenResults(t *testing.T, name string) (m *Machine, hash string) {
	m = New()
	sum := sha256.New()
	enc := json.NewEncoder(sum)
	goldenEntries(t, name, func(e Entry) {
		r := applyWithoutText(m, e)
		if err := errors.Join(r.Err, m.check()); err != nil {
			t.Fatalf("%s: Apply of entry %d returned %v, want a consistent state", name, e.Index, err)
		}
		_, _ = enc.Encode(r.Replies), enc.Encode(r.Events)
		if name != "v1" {
			_ = enc.Encode(r.Changes)
		}
	})
	return m, hex.EncodeToString(sum.Sum(nil))
}

// Upgraded and not yet upgraded members apply the same log, so they must produce the same replies.
func TestGoldenEntriesApplyUnchanged(t *testing.T) {
	t.Parallel()
	for _, version := range sampleNames(t) {
		m, got := goldenResults(t, version)
		want, err := os.ReadFile("testdata/results-" + version + ".sha256")
		if err != nil {
			t.Fatal(err)
		}
		if got != strings.TrimSpace(string(want)) {
			t.Errorf("%s: got reply hash %s, want %s", version, got, want)
		}
		if n := m.timelines.all.Len(); version == "v1" && n != 0 {
			t.Errorf("%d timelines, which members that were not updated do not have", n)
		}
	}
}

// A snapshot of an older version restores the state that its entries produced, and then behaves
// identically.
func TestSnapshotOfOldVersionIsRestored(t *testing.T) {
	t.Parallel()
	for name, version := range map[string]byte{
		"v1": 1, "v2": 2, "v3": 3, "v4": 3, "v5": 4, "v6": 5, "v7": 6, "v7b": 6, "v8": 7, "v9": 8, "v10": 9, "v11": 10,
		"v12": 11, "v12b": 11,
	} {
		testOldSnapshot(t, version, name)
	}
	for v := uint32(version.V060); v <= version.Current; v++ {
		testOldSnapshot(t, byte(version.Earliest(v).Snapshot), fmt.Sprint("v", v))
	}
}

func testOldSnapshot(t *testing.T, version byte, name string) {
	data, err := os.ReadFile("testdata/snapshot-" + name)
	if err != nil {
		t.Fatal(err)
	}
	if data[len(snapshotMagic)+1] != version {
		t.Fatal("not of version", version)
	}
	old := restore(t, data)
	if c := old.Live().Counts(); c.LocksHeld < 2 || c.Sessions < 5 || c.Sequences < 1 || c.LockWaiters < 1 || version > 1 && c.Latches*c.Barriers < 1 {
		t.Fatalf("%+v", c)
	}
	m := New()
	goldenEntries(t, name, func(e Entry) {
		a := applyWithoutText(m, e)
		if e.Index < old.index {
			return
		}
		if e.Index > old.index {
			b := applyWithoutText(old, e)
			x, _ := json.Marshal(a)
			y, _ := json.Marshal(b)
			if !bytes.Equal(x, y) {
				t.Fatalf("entry %d: %s, restored %s", e.Index, x, y)
			}
		}
		if replicaHash(m) != replicaHash(old) {
			t.Fatalf("entry %d: the states differ", e.Index)
		}
	})
	again := restore(t, save(t, old.Live()))
	if again.Live().Hash() != old.Live().Hash() {
		t.Errorf("%s: state hash changed after save and restore, want the same hash", name)
	}
}
