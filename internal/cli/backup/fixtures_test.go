package backup

import (
	"context"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage/snapstore"
)

// snapshot returns a snapshot file of an empty state.
func snapshot(t *testing.T, cluster byte, index uint64) []byte {
	t.Helper()
	m := machine.NewReplica()
	for i := range index {
		testenv.Must(t, m.Apply(machine.Entry{Index: i + 1, Term: 1}).Err)
	}
	return snapshotOf(t, cluster, index, m.Live().Save)
}

func snapshotOf(t *testing.T, cluster byte, index uint64, state func(io.Writer) error) []byte {
	t.Helper()
	path := filepath.Join(t.TempDir(), "fixture")
	w, err := snapstore.CreateFile(path, raft.SnapshotMeta{Index: index, Term: 1, Hash: [16]byte{1}, ConfigIndex: 1, Config: raft.Configuration{
		ClusterID: raft.ClusterID{cluster}, Members: []raft.Member{{ID: 1, Name: "n1", Address: "127.0.0.1:1", Incarnation: raft.Incarnation{1}}}}})
	testenv.Must(t, err)
	testenv.Must(t, state(w))
	_, err = w.Commit()
	testenv.Must(t, err)
	return read(t, path)
}

// newerState returns a state in a future format, with one block of unknown records.
func newerState() []byte {
	state := binary.BigEndian.AppendUint16([]byte("coordSM\n"), machine.SnapshotVersion+1)
	for number, payload := range []string{"\xf0unknown records", ""} {
		header := binary.BigEndian.AppendUint32(nil, uint32(len(payload)))
		header = binary.BigEndian.AppendUint32(header, uint32(number))
		sum := crc32.Checksum(slices.Concat(header, []byte(payload)), crc32.MakeTable(crc32.Castagnoli))
		state = slices.Concat(state, binary.BigEndian.AppendUint32(header, sum), []byte(payload))
	}
	return state
}

// fileOf returns an intact file with the given state.
func fileOf(t *testing.T, cluster byte, index uint64, state []byte) []byte {
	t.Helper()
	return snapshotOf(t, cluster, index, func(w io.Writer) error {
		_, err := w.Write(state)
		return err
	})
}

// newer returns a snapshot file of a later release.
func newer(t *testing.T, cluster byte, index uint64) []byte {
	t.Helper()
	return fileOf(t, cluster, index, newerState())
}

// laterState returns an intact file whose state has an unknown version and no blocks to verify.
func laterState(t *testing.T) []byte {
	t.Helper()
	return snapshotOf(t, 1, 1, func(w io.Writer) error {
		_, err := io.WriteString(w, "coordSM\n\x00\xff")
		return err
	})
}

// flipped changes one bit. A negative offset counts from the end.
func flipped(data []byte, offset int) []byte {
	data = slices.Clone(data)
	data[(offset+len(data))%len(data)] ^= 2
	return data
}

// saverOf returns a Saver whose download restarts for each of the attempts.
func saverOf(t *testing.T, attempts ...[]byte) *Saver {
	return &Saver{
		Progress: func(int64, int64) {},
		Warn:     func(message string) { t.Log(message) },
		Download: func(_ context.Context, w io.WriterAt, progress func(got, size int64)) (size int64, err error) {
			for _, data := range attempts {
				size = 0
				for chunk := range slices.Chunk(data, 200) {
					if _, err := w.WriteAt(chunk, size); err != nil {
						return 0, err
					}
					size += int64(len(chunk))
					progress(size, int64(len(data)))
				}
			}
			return size, nil
		},
	}
}

func nameOf(year int) string { return fmt.Sprintf("coordd-%d0101T000000.000Z.snap", year) }

func write(t *testing.T, dir, name string, data []byte) string {
	t.Helper()
	path := filepath.Join(dir, name)
	testenv.Must(t, os.WriteFile(path, data, 0o600))
	return path
}

func read(t *testing.T, path string) []byte {
	t.Helper()
	data, err := os.ReadFile(path)
	testenv.Must(t, err)
	return data
}

func wantFiles(t *testing.T, dir string, want ...string) {
	t.Helper()
	entries, err := os.ReadDir(dir)
	testenv.Must(t, err)
	var got []string
	for _, entry := range entries {
		got = append(got, entry.Name())
	}
	slices.Sort(want)
	if !slices.Equal(got, want) {
		t.Errorf("the directory contains %v, want %v", got, want)
	}
}
