package badgerlog

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv/crash"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage/ledger"
	"github.com/coordd/coordd/pkg/raft/storage/storagetest"
)

// released lists the directories in testdata/released with the state that the original release
// reads from them.
var released = map[string]struct {
	hs  raft.HardState
	end raft.Mark
}{
	"closed": {raft.HardState{Term: 1, Vote: 0x96ed917313840df8, Commit: 1270},
		raft.Mark{LastTerm: 1, Last: 1273, Hash: [16]byte{111, 88, 127, 165, 125, 137, 58, 215, 26, 188, 94, 97, 251, 174, 174, 239}}},
	"killed": {raft.HardState{Term: 2, Vote: 0x96ed917313840df8, Commit: 2187},
		raft.Mark{LastTerm: 2, Last: 2190, Hash: [16]byte{64, 84, 61, 27, 197, 104, 31, 179, 29, 166, 109, 158, 68, 212, 5, 13}}},
}

// unpacked extracts a released directory and returns the options to open it.
func unpacked(t testing.TB, name string) Options {
	t.Helper()
	f, err := os.Open(filepath.Join("testdata", "released", name+".tar.gz"))
	must(t, err)
	defer f.Close()
	z, err := gzip.NewReader(f)
	must(t, err)
	dir := t.TempDir()
	for r := tar.NewReader(z); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		must(t, err)
		path := filepath.Join(dir, h.Name)
		if h.Typeflag == tar.TypeDir {
			err = os.MkdirAll(path, 0o700)
		} else {
			err = unpack(path, r, h.Size)
		}
		must(t, err)
	}
	return Options{Dir: dir, ClusterName: "released", Member: 0x96ed917313840df8, MemberName: "n1"}
}

// unpack writes a sparse file, with holes in place of zeros, as Badger does.
func unpack(path string, r io.Reader, size int64) error {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	defer f.Close()
	buf, zeros := make([]byte, 4096), make([]byte, 4096)
	for off := int64(0); off < size; {
		n, err := io.ReadFull(r, buf[:min(4096, size-off)])
		if err == nil && !bytes.Equal(buf[:n], zeros[:n]) {
			_, err = f.WriteAt(buf[:n], off)
		}
		if err != nil {
			return err
		}
		off += int64(n)
	}
	return f.Truncate(size)
}

func wantReleased(t *testing.T, l *Log, name string) {
	t.Helper()
	want, s := released[name], l.State()
	end, err := l.Position(s.Last)
	if err != nil || end != want.end || s.HardState != want.hs || s.First != 1 || s.Recovering != nil || s.Config == nil {
		t.Fatalf("%s: ends at %+v (%v), state %+v", name, end, err, s)
	}
}

// A directory from the released version opens intact and gains a WAL, even after a crash at any
// step of the migration. The released version rejects the directory as soon as it contains data in
// the new format.
func TestDirectoriesOfReleasedVersionOpen(t *testing.T) {
	t.Parallel()
	for name := range released {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			opt := unpacked(t, name)
			var mu sync.Mutex // free space is also checked in the background
			var steps []string
			step := func() {
				mu.Lock()
				defer mu.Unlock()
				steps = append(steps, crash.Image(t, opt.Dir))
			}
			o := opt
			o.freeBytes = func(string) (int64, error) { step(); return 1 << 40, nil }
			o.runWrites = func(slot, write func() error) error { step(); defer step(); return runConcurrently(slot, write) }
			l := mustOpen(t, o)
			wantReleased(t, l, name)
			step()
			l.Close()
			step()
			rejected := 0
			for i, dir := range steps {
				o := opt.in(dir)
				if rejectedByReleased(t, dir) {
					rejected++
				} else if v := recordVersionIn(t, crash.Image(t, dir)); v > 2 {
					t.Errorf("step %d: released version would open a directory with record version %d", i, v)
				}
				l := mustOpen(t, o)
				wantReleased(t, l, name)
				l.Close()
				l = mustOpen(t, o)
				wantReleased(t, l, name)
				l.Close()
			}
			if rejected == 0 || rejected == len(steps) || !rejectedByReleased(t, opt.Dir) {
				t.Errorf("released version rejects the directory after %d of %d steps", rejected, len(steps))
			}
		})
	}
}

// rejectedByReleased reports whether both slots of the hard-state file are too new for the released
// version.
func rejectedByReleased(t *testing.T, dir string) bool {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(dir, sidecarName))
	must(t, err)
	return b[4] > 1 && b[ledger.SlotBytes+4] > 1
}

func recordVersionIn(t *testing.T, dir string) (version byte) {
	t.Helper()
	edit(t, dir, ledger.RecordKey, func(value []byte) []byte { version = value[0]; return value })
	return version
}

// The sample comes from the first version with a WAL. The process was killed under load, so some
// entries are only in the WAL.
func TestWALFirstFormatOpens(t *testing.T) {
	t.Parallel()
	l := mustOpen(t, unpacked(t, "journal"))
	s := l.State()
	end, err := l.Position(s.Last)
	want := raft.Mark{LastTerm: 1, Last: 5325, Hash: [16]byte{190, 246, 35, 76, 76, 33, 39, 108, 27, 97, 74, 157, 92, 93, 215, 125}}
	if err != nil || end != want || s.Recovering != nil || s.First != 1 {
		t.Errorf("ends at %+v (%v), state %+v", end, err, s)
	}
}

// The keys of the sample's compacted entries may refer to a deleted value log file.
func TestValueLogSampleOpens(t *testing.T) {
	t.Parallel()
	want := storagetest.Entries(201, 300, 1, 1)
	for i := range want {
		n := want[i].Index - 1
		want[i].Data = bytes.Repeat([]byte{byte(n)}, []int{10, 200, 30_000}[n%3])
	}
	l := mustOpen(t, unpacked(t, "value-log"))
	got, err := l.Entries(201, 301, 8<<20)
	must(t, err)
	if err := storagetest.Equal(want, got); err != nil {
		t.Errorf("Entries(201, 301) differ from the sample's entries: %v", err)
	}
}
