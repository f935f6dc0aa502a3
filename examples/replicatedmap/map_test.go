package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/coordd/coordd/pkg/raft"
)

// command describes a put or a delete. Its JSON encoding is the entry format of release 0.2.0.
type command struct {
	Op       string `json:"op"`
	Key      string `json:"key"`
	Value    []byte `json:"value,omitempty"`
	Client   string `json:"client,omitempty"`
	Sequence uint64 `json:"sequence,omitempty"`
}

// applied applies one command to a map and returns the outcome.
func applied(t *testing.T, m *Map, index uint64, c command) outcome {
	t.Helper()
	id := writeID{c.Client, c.Sequence}
	data, err := m.put.Encode(putCommand{c.Key, c.Value, id})
	if c.Op == "delete" {
		data, err = m.delete.Encode(deleteCommand{c.Key, id})
	}
	must(t, err)
	result, err := m.Apply(raft.Entry{Index: index, Kind: raft.EntryCommand, Data: data})
	must(t, err)
	return result.(outcome)
}

func saved(t *testing.T, m *Map) []byte {
	t.Helper()
	v, err := m.Snapshot()
	must(t, err)
	defer v.Release()
	var b bytes.Buffer
	must(t, v.Save(&b))
	return b.Bytes()
}

func TestMapExecutesRetryOnce(t *testing.T) {
	t.Parallel()
	m := NewMap()
	put := func(v, client string, sequence uint64) command {
		return command{Op: "put", Key: "k", Value: []byte(v), Client: client, Sequence: sequence}
	}
	for i, step := range []struct {
		c     command
		want  outcome
		value string
	}{
		{put("a", "x", 1), outcome{Index: 1}, "a"},
		{put("b", "y", 1), outcome{Index: 2, Existed: true}, "b"},
		// Retry: returns the first outcome and has no effect.
		{put("a", "x", 1), outcome{Index: 1}, "b"},
		{put("c", "x", 5), outcome{Index: 4, Existed: true}, "c"},
		{put("a", "x", 4), outcome{Stale: true}, "c"},
		{put("c", "x", 5), outcome{Index: 4, Existed: true}, "c"},
		{command{Op: "delete", Key: "k", Client: "y", Sequence: 2}, outcome{Index: 7, Existed: true}, ""},
		{put("d", "", 0), outcome{Index: 8}, "d"}, // no client: never deduplicated
		{put("d", "", 0), outcome{Index: 9, Existed: true}, "d"},
		{command{Op: "delete", Key: "other"}, outcome{Index: 10}, "d"},
	} {
		if got := applied(t, m, uint64(i+1), step.c); got != step.want {
			t.Errorf("step %d: %+v, want %+v", i+1, got, step.want)
		}
		if v, ok := m.Get("k"); string(v) != step.value || ok != (step.value != "") {
			t.Errorf("step %d: the value is %q, want %q", i+1, v, step.value)
		}
	}
}

func TestMapFailsOnUnknownCommand(t *testing.T) {
	t.Parallel()
	for _, data := range []string{`{"op":"rename","key":"k"}`, `{"op":`, ``, "\x00\x03{}", "\x00\x01{"} {
		m := NewMap()
		if _, err := m.Apply(raft.Entry{Index: 1, Kind: raft.EntryCommand, Data: []byte(data)}); err == nil {
			t.Errorf("%q: no error", data)
		}
		if m.Len() != 0 || m.clients.Len() != 0 {
			t.Errorf("%q: changed the state", data)
		}
	}
	for _, kind := range []raft.EntryKind{raft.EntryNoOp, raft.EntryConfig} {
		if _, err := NewMap().Apply(raft.Entry{Index: 1, Kind: kind, Data: []byte("no JSON")}); err != nil {
			t.Errorf("entry of kind %d: %v", kind, err)
		}
	}
}

func TestMapRemembersMostRecentClients(t *testing.T) {
	t.Parallel()
	m, index := NewMap(), uint64(0)
	write := func(client string, sequence uint64) outcome {
		index++
		return applied(t, m, index, command{Op: "put", Key: "k", Client: client, Sequence: sequence})
	}
	for i := range maxClients {
		write(fmt.Sprint(i), 1)
	}
	write("0", 2) // makes client 1 the oldest
	write("one more", 1)
	if m.clients.Len() != maxClients || m.recent.Len() != maxClients {
		t.Errorf("%d clients, %d indexes, want %d", m.clients.Len(), m.recent.Len(), maxClients)
	}
	if o := write("0", 2); o.Index != maxClients+1 {
		t.Errorf("client 0 was evicted: %+v", o)
	}
	if o := write("2", 1); o.Index != 3 {
		t.Errorf("client 2 was evicted: %+v", o)
	}
	if o := write("1", 1); o.Index != index {
		t.Errorf("client 1 was not evicted: %+v", o)
	}
}

// random generates a command from a small set of clients and keys, to cover all cases.
func random(r *rand.Rand) command {
	c := command{Op: "put", Key: fmt.Sprint(r.IntN(20)), Value: []byte{byte(r.IntN(256)), 0xff}}
	if r.IntN(3) == 0 {
		c = command{Op: "delete", Key: c.Key}
	}
	if r.IntN(4) != 0 {
		c.Client, c.Sequence = fmt.Sprint(r.IntN(5)), uint64(r.IntN(30))
	}
	return c
}

// A map restored from a snapshot must behave exactly like one that applied every entry.
func TestSnapshotRestoresCompleteState(t *testing.T) {
	t.Parallel()
	for seed := range uint64(50) {
		r := rand.New(rand.NewPCG(seed, 1))
		all, restored := NewMap(), NewMap()
		applied(t, restored, 1, command{Op: "put", Key: "not in the snapshot", Client: "z", Sequence: 1})
		index := uint64(0)
		for range r.IntN(200) {
			index++
			applied(t, all, index, random(r))
		}
		must(t, restored.Restore(bytes.NewReader(saved(t, all))))
		for range 200 {
			index++
			c := random(r)
			if a, b := applied(t, all, index, c), applied(t, restored, index, c); a != b {
				t.Fatalf("seed %d, index %d: %+v and %+v", seed, index, a, b)
			}
		}
		if a, b := saved(t, all), saved(t, restored); !bytes.Equal(a, b) {
			t.Fatalf("seed %d: the states differ:\n%s\n%s", seed, a, b)
		}
	}
}

func TestMapAppliesEntriesOfOlderReleases(t *testing.T) {
	t.Parallel()
	r, old, current := rand.New(rand.NewPCG(1, 1)), NewMap(), NewMap()
	for index := uint64(1); index <= 200; index++ {
		c := random(r)
		data, err := json.Marshal(c)
		must(t, err)
		got, err := old.Apply(raft.Entry{Index: index, Kind: raft.EntryCommand, Data: data})
		if want := applied(t, current, index, c); got != want || err != nil {
			t.Fatalf("%s: got %+v, %v, want %+v", data, got, err, want)
		}
	}
	if a, b := saved(t, old), saved(t, current); !bytes.Equal(a, b) {
		t.Errorf("the states differ:\n%s\n%s", a, b)
	}
}

func TestViewIsImmutable(t *testing.T) {
	t.Parallel()
	m := NewMap()
	for i := range uint64(1000) {
		applied(t, m, i+1, command{Op: "put", Key: fmt.Sprint(i), Value: []byte("old"), Client: "x", Sequence: i + 1})
	}
	before := saved(t, m)
	v, err := m.Snapshot()
	must(t, err)
	// Modify everything while the view is being saved, for the race detector.
	reader, writer := io.Pipe()
	go func() { writer.CloseWithError(v.Save(writer)) }()
	for i := range uint64(1000) {
		op := []string{"put", "delete"}[i%2]
		applied(t, m, 1001+i, command{Op: op, Key: fmt.Sprint(i), Value: []byte("new"), Client: "x", Sequence: 1001 + i})
	}
	after, err := io.ReadAll(reader)
	must(t, err)
	if !bytes.Equal(before, after) {
		t.Error("the view changed")
	}
}

func TestSnapshotCorruptionLeavesStateUnchanged(t *testing.T) {
	t.Parallel()
	for _, data := range []string{"", "{}", `{"format":2}`, `{"format":1}{"key":"a"`, `{"format":1}{"key":"a"} x`} {
		m := NewMap()
		applied(t, m, 1, command{Op: "put", Key: "k", Value: []byte("v")})
		if err := m.Restore(strings.NewReader(data)); err == nil {
			t.Errorf("%q: no error", data)
		}
		if v, _ := m.Get("k"); string(v) != "v" || m.Len() != 1 {
			t.Errorf("%q: the state changed", data)
		}
	}
}
