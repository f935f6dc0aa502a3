package chunked

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"math"
	"os"
	"strings"
	"testing"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/node"
)

// recorder is a state machine that concatenates its commands.
type recorder struct{ data []byte }

func (r *recorder) Apply(e raft.Entry) (any, error) {
	if e.Kind == raft.EntryCommand {
		r.data = append(r.data, e.Data...)
	}
	return len(e.Data), nil
}

func (r *recorder) Snapshot() (node.SnapshotView, error) { return &recorder{r.data}, nil }

func (r *recorder) Release() {}

func (r *recorder) Save(w io.Writer) error {
	_, err := w.Write(r.data)
	return err
}

func (r *recorder) Restore(from io.Reader) (err error) {
	r.data, err = io.ReadAll(from)
	return err
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newMachine(t testing.TB, options Options) *Machine {
	m, err := Wrap(&recorder{}, options)
	must(t, err)
	return m
}

func applied(m *Machine) string { return string(m.inner.(*recorder).data) }

// chunk returns an entry of term 1 from a proposer that allows 8 pending bytes.
func chunk(t testing.TB, kind chunkKind, id byte, offset int64, data string) raft.Entry {
	header, err := binary.Append([]byte(magic), binary.BigEndian, chunkHeader{kind, [16]byte{id}, offset, 8})
	must(t, err)
	return raft.Entry{Term: 1, Kind: raft.EntryCommand, Data: append(header, data...)}
}

func save(t testing.TB, m *Machine) []byte {
	view, err := m.Snapshot()
	must(t, err)
	defer view.Release()
	var b bytes.Buffer
	must(t, view.Save(&b))
	return b.Bytes()
}

// A second machine with other limits is restored from its snapshot before every entry.
func TestMachineAssemblesValuesAcrossSnapshots(t *testing.T) {
	const late = int64(idleTimeout) + 1
	m := newMachine(t, Options{})
	snapshot := save(t, m)
	for i, step := range []struct {
		term  uint64
		time  int64
		entry raft.Entry
		err   error
		state string
	}{
		{1, 0, chunk(t, kindPartial, 1, 0, "ab"), nil, ""},
		{1, 0, chunk(t, kindPartial, 2, 0, "12345"), nil, ""},
		{1, 0, raft.Entry{Kind: raft.EntryCommand, Data: []byte("-")}, nil, "-"},
		{1, 0, chunk(t, kindPartial, 1, 2, "c"), nil, "-"},
		{1, 0, chunk(t, kindPartial, 3, 0, "x"), raft.ErrBusy, "-"},
		{1, 0, chunk(t, kindLast, 1, 3, "d"), nil, "-abcd"},
		{1, 0, chunk(t, kindLast, 1, 3, "d"), ErrInterrupted, "-abcd"},
		{1, late, chunk(t, kindPartial, 4, 0, "wxyz"), nil, "-abcd"},
		{1, late, chunk(t, kindLast, 2, 5, "6"), ErrInterrupted, "-abcd"},
		{2, late, chunk(t, kindLast, 4, 4, "!"), ErrInterrupted, "-abcd"},
		{2, late, chunk(t, kindPartial, 5, 0, "e"), nil, "-abcd"},
		{2, 9 * late, chunk(t, kindPartial, 6, 0, "x"), nil, "-abcd"},
		{2, 9 * late, chunk(t, kindAbort, 6, 0, ""), nil, "-abcd"},
		{2, 9 * late, chunk(t, kindLast, 6, 1, "y"), ErrInterrupted, "-abcd"},
		{2, 9 * late, chunk(t, kindLast, 5, 1, "f"), nil, "-abcdef"},
	} {
		step.entry.Term = step.term
		step.entry.Time = step.time
		restored := newMachine(t, Options{MaxValueBytes: 1})
		must(t, restored.Restore(bytes.NewReader(snapshot)))
		for _, m := range []*Machine{m, restored} {
			value, err := m.Apply(step.entry)
			must(t, err)
			result, _ := value.(chunkResult)
			if !errors.Is(result.err, step.err) || applied(m) != step.state {
				t.Fatalf("step %d: Apply returned %v with state %q, want %v with %q",
					i, result.err, applied(m), step.err, step.state)
			}
		}
		snapshot = save(t, restored)
		if want := save(t, m); !bytes.Equal(snapshot, want) {
			t.Fatalf("step %d: the restored machine saved %q, want %q", i, snapshot, want)
		}
	}
	if string(snapshot) != applied(m) {
		t.Errorf("Save wrote %q without unfinished values, want only the wrapped state", snapshot)
	}
}

func TestMachineReadsVersion1(t *testing.T) {
	snapshot, err := os.ReadFile("testdata/v1.snapshot")
	must(t, err)
	entry, err := os.ReadFile("testdata/v1.entry")
	must(t, err)
	m := newMachine(t, Options{})
	must(t, m.Restore(bytes.NewReader(snapshot)))
	_, err = m.Apply(raft.Entry{Term: 3, Kind: raft.EntryCommand, Data: entry})
	if want := "state, first, last"; err != nil || applied(m) != want {
		t.Errorf("Apply returned %v with state %q, want %q", err, applied(m), want)
	}
}

type durableRecorder struct{ recorder }

func (*durableRecorder) LastApplied() uint64 { return 0 }

func TestWrapNamesInvalidArgument(t *testing.T) {
	for want, test := range map[string]struct {
		inner   node.StateMachine
		options Options
	}{
		"node.Snapshotter":        {nil, Options{}},
		"node.Durable":            {&durableRecorder{}, Options{}},
		"Options.MaxValueBytes":   {&recorder{}, Options{MaxValueBytes: -1}},
		"Options.MaxPendingBytes": {&recorder{}, Options{MaxPendingBytes: 1}},
	} {
		if _, err := Wrap(test.inner, test.options); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Wrap returned %v, want an error that names %s", err, want)
		}
	}
	if _, err := Wrap(&recorder{}, Options{MaxValueBytes: math.MaxInt64}); err != nil {
		t.Errorf("Wrap returned %v for the highest limit, want no error", err)
	}
}

// The input serves as a snapshot, as the wrapped state and as a command.
func FuzzMachine(f *testing.F) {
	for _, seed := range []string{"", "short", magic, magic + "\x00", magic + "\xff\x7f" + strings.Repeat("\x7f", 50)} {
		f.Add([]byte(seed))
	}
	f.Add(chunk(f, kindPartial, 1, 0, "ab").Data)
	f.Fuzz(func(t *testing.T, data []byte) {
		m := newMachine(t, Options{})
		if err := m.Restore(bytes.NewReader(data)); err != nil && len(m.pending) > 0 {
			t.Fatalf("failed Restore left %d values, want 0", len(m.pending))
		}
		m.inner = &recorder{bytes.Clone(data)}
		_, err := m.Apply(raft.Entry{Kind: raft.EntryCommand, Data: data})
		must(t, err)
		restored := newMachine(t, Options{})
		must(t, restored.Restore(bytes.NewReader(save(t, m))))
		if applied(restored) != applied(m) || restored.pendingBytes() != m.pendingBytes() {
			t.Errorf("Restore produced %q, want %q", save(t, restored), save(t, m))
		}
	})
}
