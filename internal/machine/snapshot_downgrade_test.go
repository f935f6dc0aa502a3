package machine

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/coordd/coordd/internal/protocol/version"
	"github.com/coordd/coordd/pkg/idgen"
	"github.com/coordd/coordd/pkg/locks"
)

// downgradeVersion is the highest snapshot version of release 0.4.0.
const downgradeVersion = 10

// opener returns the argument of Downgrade for a snapshot in memory.
func opener(data []byte) func() (io.Reader, error) {
	return func() (io.Reader, error) { return bytes.NewReader(data), nil }
}

func downgraded(t *testing.T, data []byte) []byte {
	t.Helper()
	var out bytes.Buffer
	if err := Downgrade(&out, opener(data), version.V040); err != nil {
		t.Fatalf("Downgrade returned %v, want nil; see downgrades in snapshot_downgrade.go", err)
	}
	return out.Bytes()
}

// saveAs returns the snapshot that m has with the given command version.
func saveAs(t *testing.T, m *Machine, version byte) []byte {
	t.Helper()
	before := m.version
	defer func() { m.version = before }()
	m.version = version
	return save(t, m.Live())
}

// recordKinds returns the kinds that this binary decodes, except for the end record.
func recordKinds() (known []byte) {
	for kind := range 256 {
		f := &fields{reads: true, r: reader{version: SnapshotVersion}}
		err := new(Summary).add(byte(kind), f)
		if err == nil || !strings.Contains(err.Error(), "unknown record kind") {
			known = append(known, byte(kind))
		}
	}
	return known
}

// The samples up to command version 11 hold only state that release 0.4.0 stores.
func TestDowngradeKeepsAllStateOfRelease040(t *testing.T) {
	t.Parallel()
	samples, err := filepath.Glob("testdata/snapshot-v*")
	if err != nil {
		t.Fatal(err)
	}
	versions := map[byte]bool{}
	for _, sample := range samples {
		data, err := os.ReadFile(sample)
		if err != nil {
			t.Fatal(err)
		}
		m := restore(t, data)
		needs, err := NeedsDowngrade(bytes.NewReader(data), version.V040)
		if want := m.version > version.V040; err != nil || needs != want {
			t.Errorf("NeedsDowngrade of %s returned %t, %v, want %t", sample, needs, err, want)
		}
		if needs {
			continue
		}
		got := downgraded(t, saveAs(t, m, version.V050))
		if want := saveAs(t, m, version.V040); !bytes.Equal(got, want) {
			t.Errorf("Downgrade of the finished %s wrote %d bytes that differ from the %d bytes of the unfinished state",
				sample, len(got), len(want))
		}
		versions[got[len(snapshotMagic)+1]] = true
	}
	if diff := cmp.Diff([]byte{3, 4, 5, 6, 7, 8, 9, 10}, slices.Sorted(maps.Keys(versions))); diff != "" {
		t.Errorf("Downgrade wrote other versions (-want +got):\n%s", diff)
	}
}

// A state that a release can hold must return to that release unchanged, also with its secret.
func TestDowngradeKeepsAllStateOfLaterReleases(t *testing.T) {
	t.Parallel()
	samples, err := filepath.Glob("testdata/snapshot-v*")
	if err != nil {
		t.Fatal(err)
	}
	for _, sample := range samples {
		data, err := os.ReadFile(sample)
		if err != nil {
			t.Fatal(err)
		}
		m := restore(t, data)
		for target := byte(version.V050); target < version.Current; target++ {
			var out bytes.Buffer
			if err := Downgrade(&out, opener(saveAs(t, m, version.Current)), uint32(target)); err != nil {
				t.Fatalf("Downgrade of %s to version %d returned %v, want nil", sample, target, err)
			}
			if got := restore(t, out.Bytes()).version; got != target {
				t.Errorf("Downgrade of %s wrote version %d, want %d", sample, got, target)
			}
			if m.version <= target && !bytes.Equal(out.Bytes(), saveAs(t, m, target)) {
				t.Errorf("Downgrade of %s to version %d changed the state, want the same records", sample, target)
			}
		}
	}
}

func TestDowngradeOfEveryRecordKindIsRestored(t *testing.T) {
	t.Parallel()
	missing := recordKinds()
	verify := func(m *Machine) {
		native := saveAs(t, m, max(m.version, version.V050))
		m.records(func(rec []byte) bool {
			missing = slices.DeleteFunc(missing, func(kind byte) bool { return kind == rec[0] })
			return true
		})
		data := downgraded(t, native)
		old := restore(t, data)
		if old.version != version.V040 || old.Live().Summary() != m.Live().Summary() {
			t.Fatalf("Restore after Downgrade returned version %d and %+v, want version %d and %+v",
				old.version, old.Live().Summary(), version.V040, m.Live().Summary())
		}
		if again := save(t, old.Live()); !bytes.Equal(again, data) {
			t.Fatalf("Save of the restored state wrote %d bytes that differ from the %d bytes of Downgrade",
				len(again), len(data))
		}
	}
	samples, err := filepath.Glob("testdata/entries-v*.jsonl")
	if err != nil {
		t.Fatal(err)
	}
	for _, sample := range samples {
		m := New()
		version := strings.TrimSuffix(strings.TrimPrefix(filepath.Base(sample), "entries-"), ".jsonl")
		goldenEntries(t, version, func(e Entry) {
			if err := m.Apply(e).Err; err != nil {
				t.Fatal(err)
			}
			if e.Index%50 == 0 {
				verify(m)
			}
		})
	}
	for seed := range uint64(8) {
		m := New()
		w := newWorkload(m, randomPick(seed))
		for range 10 {
			run(t, w, 40, m)
			verify(m)
		}
	}
	r := newRig(t) // no workload has enough takes to fill a generation of nonces
	r.apply(r.onceTake("a"))
	r.m.recent.old, r.m.recent.young = r.m.recent.young, r.m.recent.old
	verify(r.m)
	r.entry(Command{Kind: KindFinishUpgrade}, secretCommand(1))
	late := r.onceTake("b")
	r.floodTakes("other", fullTurn)
	r.wantSuperseded(late) // opens a nonce window
	r.floodTakes("ns", 1)
	verify(r.m)
	if len(missing) > 0 {
		t.Errorf("no tested state has the record kinds %d, want all kinds; extend the workload", missing)
	}
}

func TestDowngradeHandlesEveryLaterRecordKind(t *testing.T) {
	t.Parallel()
	if lastKind(downgradeVersion) != 35 {
		t.Errorf("lastKind(%d) is %d, want 35 as in release 0.4.0", downgradeVersion, lastKind(downgradeVersion))
	}
	for _, kind := range recordKinds() {
		if kind > lastKind(downgradeVersion) && downgrades[kind] == nil {
			t.Errorf("downgrades has no entry for record kind %d, want one that drops or converts the record", kind)
		}
	}
}

// describeFields adds a line for each field of the module's structs that t can reach.
func describeFields(t reflect.Type, seen map[reflect.Type]bool, lines map[string]bool) {
	if seen[t] {
		return
	}
	seen[t] = true
	switch t.Kind() {
	case reflect.Map:
		describeFields(t.Key(), seen, lines)
		describeFields(t.Elem(), seen, lines)
	case reflect.Pointer, reflect.Slice, reflect.Array:
		describeFields(t.Elem(), seen, lines)
	case reflect.Struct:
		isOwn := strings.HasPrefix(t.PkgPath(), "github.com/coordd/")
		isContainer := strings.Contains(t.Name(), "[")
		for i := range t.NumField() {
			if isOwn && !isContainer {
				lines[t.String()+"."+t.Field(i).Name] = true
			}
			describeFields(t.Field(i).Type, seen, lines)
		}
	}
}

// A workload may never set a new field or produce a new value, so this test demands a decision for
// each of them.
func TestDowngradeHandlesEveryStoredField(t *testing.T) {
	t.Parallel()
	const list = "testdata/downgrade-reviewed.txt"
	current := map[string]bool{}
	seen := map[reflect.Type]bool{}
	// The state holds the other types in encoded form or behind an interface.
	for _, root := range []any{state{}, JobRecord{}, Transition{}, locks.Lock{}, idgen.OpenNumber{}} {
		describeFields(reflect.TypeOf(root), seen, current)
	}
	for _, name := range codeNames { // a stored reply has a code and a command kind
		current["code."+name] = true
	}
	for kind := range kinds {
		if kinds[kind].version != 0 {
			current[fmt.Sprint("kind.", kind)] = true
		}
	}
	reviewed, err := os.ReadFile(list)
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(reviewed)) {
		delete(current, strings.TrimSpace(line))
	}
	if len(current) > 0 {
		t.Errorf("%s lacks these names, want all; if a snapshot stores one of them, convert its record in "+
			"snapshot_downgrade.go, and then add the names to the list:\n%s",
			list, strings.Join(slices.Sorted(maps.Keys(current)), "\n"))
	}
}

// The test changes downgrades, and so is not parallel.
func TestDowngradeAppliesAndChecksConversions(t *testing.T) {
	data, err := os.ReadFile("testdata/snapshot-v11")
	if err != nil {
		t.Fatal(err)
	}
	native := saveAs(t, restore(t, data), version.V050)
	original := downgrades
	defer func() { downgrades = original }()
	convertQuotas := func(result []byte) {
		downgrades = maps.Clone(original)
		for _, kind := range []byte{recQuota, recQuotaChange} {
			downgrades[kind] = func(from *fields, _ uint32) []byte {
				skipRecord(kind, from)
				return result
			}
		}
	}
	convertQuotas(nil)
	if n := restore(t, downgraded(t, native)).quotas.records.Len(); n != 0 {
		t.Errorf("Downgrade kept %d dropped quotas, want 0", n)
	}
	for name, result := range map[string][]byte{"later kind": {200}, "later field": {recQuotaChange, 2, 1}} {
		convertQuotas(result)
		var out bytes.Buffer
		if err := Downgrade(&out, opener(native), version.V040); !errors.Is(err, ErrSnapshot) || out.Len() > 0 {
			t.Errorf("Downgrade with a %s returned %v after %d bytes, want ErrSnapshot and no output", name, err, out.Len())
		}
	}
}

// heapWriter records the highest live heap size at a write.
type heapWriter struct{ peak uint64 }

func (w *heapWriter) Write(p []byte) (int, error) {
	runtime.GC()
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	w.peak = max(w.peak, stats.HeapAlloc)
	return len(p), nil
}

func TestDowngradeRetainsNoState(t *testing.T) {
	native := saveAs(t, big(t, 20000).m, version.V050)
	var heap heapWriter
	_, _ = heap.Write(nil)
	before := heap.peak
	if err := Downgrade(&heap, opener(native), version.V040); err != nil {
		t.Fatalf("Downgrade returned %v, want nil", err)
	}
	if used := heap.peak - before; used > 512<<10 {
		t.Errorf("Downgrade of %d bytes retained %d bytes, want at most 512 KiB", len(native), used)
	}
}
