package snapstore

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv/crash"
	"github.com/coordd/coordd/pkg/raft/storage"
	"github.com/coordd/coordd/pkg/raft/storage/storagetest"
)

func TestSnapshotStandaloneFiles(t *testing.T) {
	t.Parallel()
	state := storagetest.State(150_000)
	path, raw := file(t, state)
	for name, inspect := range map[string]func(string) (Details, error){"Inspect": Inspect, "Verify": Verify} {
		d, err := inspect(path)
		if err != nil || d.Bytes != 150_000 || d.Blocks != 3 || d.Size != int64(len(raw)) || d.Meta.Index != 70 || d.Version != 1 {
			t.Errorf("%s: %+v, %v", name, d, err)
		}
	}
	r, err := OpenFile(path)
	must(t, err)
	defer r.Close()
	if got, err := io.ReadAll(r); err != nil || !bytes.Equal(got, state) {
		t.Fatalf("%d bytes, %v", len(got), err)
	}
	// An interrupted download must not replace the existing file.
	to := filepath.Join(t.TempDir(), "download")
	if _, err := ReceiveFile(to, bytes.NewReader(raw[:100_000])); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Fatalf("half a snapshot: %v", err)
	}
	if _, err := ReceiveFile(to, bytes.NewReader(append(bytes.Clone(raw), 1))); !errors.Is(err, storage.ErrSnapshotDamaged) {
		t.Fatalf("snapshot with trailing data: %v", err)
	}
	if got := names(t, filepath.Dir(to)); len(got) != 0 {
		t.Fatalf("left behind: %v", got)
	}
	for range 2 {
		info, err := ReceiveFile(to, bytes.NewReader(raw))
		if err != nil || info.Size != int64(len(raw)) || info.Meta.Index != 70 {
			t.Fatalf("%+v, %v", info, err)
		}
	}
	if got, err := os.ReadFile(to); err != nil || !bytes.Equal(got, raw) {
		t.Fatalf("another file (%v)", err)
	}
	if _, err := Inspect(filepath.Join(t.TempDir(), "none")); !errors.Is(err, storage.ErrNoSnapshot) || !errors.Is(err, os.ErrNotExist) {
		t.Errorf("no file: %v", err)
	}
	if _, err := Inspect(t.TempDir()); err == nil {
		t.Error("a directory was accepted as a snapshot")
	}
}

func TestCompleteTemporaryFileIsKeptUntilNextSnapshot(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	_, raw := file(t, storagetest.State(100))
	const temporary = "3-70.snap.new-1"
	must(t, os.WriteFile(filepath.Join(dir, temporary), raw, 0o600))
	s := mustOpen(t, Options{Dir: dir})
	if got := names(t, dir); !slices.Equal(got, []string{temporary}) {
		t.Errorf("Open left the files %v, want %s", got, temporary)
	}
	storagetest.Save(t, s, storagetest.Meta(80, 3), storagetest.State(100))
	if got := names(t, dir); !slices.Equal(got, []string{"3-80.snap"}) {
		t.Errorf("Commit left the files %v, want only the new snapshot", got)
	}
}

// After a crash, a partially written snapshot is deleted and a partial transfer is kept.
func TestSnapshotLeftoversAfterCrash(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s := mustOpen(t, Options{Dir: dir})
	info := storagetest.Save(t, s, storagetest.Meta(70, 3), storagetest.State(300_000))
	raw := storagetest.WantSnapshot(t, s, info, storagetest.State(300_000))
	w, err := s.Create(storagetest.Meta(80, 3))
	must(t, err)
	defer w.Abort()
	r, err := s.Receive(info.Meta, info.Size)
	must(t, err)
	defer r.Close()
	if _, err := r.Write(raw[:200_000]); err != nil {
		t.Fatal(err)
	}
	must(t, os.WriteFile(filepath.Join(dir, "README"), nil, 0o600))
	crashed := crash.Image(t, dir)
	if got := names(t, crashed); len(got) != 4 {
		t.Fatalf("got %v, want a snapshot, a temporary file, a partial transfer and an unrelated file", got)
	}
	c := mustOpen(t, Options{Dir: crashed})
	defer c.Close()
	part := id{70, 3}.partName(info.Size)
	if got := names(t, crashed); len(got) != 3 || !slices.Contains(got, part) || !slices.Contains(got, "README") {
		t.Fatalf("%v", got)
	}
	if got := c.List(); len(got) != 1 {
		t.Fatalf("%v", got)
	}
	// A crash can corrupt the tail of a partial transfer, which then resumes after its valid
	// prefix.
	path := filepath.Join(crashed, part)
	b, err := os.ReadFile(path)
	must(t, err)
	whole := int64(len(b))
	for _, harm := range []func(){
		func() { b = append(b, make([]byte, 5000)...) },
		func() { b = b[:len(b)-5001] },
		func() { b[70_000] ^= 1 },
		func() { b[3] ^= 1 },
	} {
		harm()
		must(t, os.WriteFile(path, b, 0o600))
		r, err := c.Receive(info.Meta, info.Size)
		must(t, err)
		off := r.Offset()
		if off > whole || !bytes.Equal(b[:off], raw[:off]) {
			t.Fatalf("transfer resumed at invalid offset %d", off)
		}
		whole = off
		r.Close()
	}
	if whole != 0 {
		t.Errorf("transfer without a header resumed at offset %d, want 0", whole)
	}
}

func TestSnapshotWithoutDiskSpace(t *testing.T) {
	t.Parallel()
	var free atomic.Int64
	free.Store(1 << 40)
	opt := Options{Dir: t.TempDir(), freeBytes: func(string) (int64, error) { return free.Load(), nil }}
	s := mustOpen(t, opt)
	defer s.Close()
	state := storagetest.State(3 * writebackBytes)
	info := storagetest.Save(t, s, storagetest.Meta(70, 3), state)
	raw := storagetest.WantSnapshot(t, s, info, state)
	w, err := s.Create(storagetest.Meta(80, 3))
	must(t, err)
	free.Store(defaultReserve) // only the log's reserve is left
	if _, err := w.Write(state); !errors.Is(err, storage.ErrNoSpace) {
		t.Errorf("write: %v, want ErrNoSpace", err)
	}
	if _, err := w.Commit(); !errors.Is(err, storage.ErrNoSpace) {
		t.Errorf("commit: %v, want ErrNoSpace", err)
	}
	if _, err := s.Create(storagetest.Meta(80, 3)); !errors.Is(err, storage.ErrNoSpace) {
		t.Errorf("create: %v, want ErrNoSpace", err)
	}
	free.Store(defaultReserve + info.Size - 1)
	if _, err := s.Receive(info.Meta, info.Size); !errors.Is(err, storage.ErrNoSpace) {
		t.Errorf("receive: %v, want ErrNoSpace", err)
	}
	free.Store(defaultReserve + info.Size)
	r, err := s.Receive(info.Meta, info.Size)
	must(t, err)
	free.Store(defaultReserve)
	n, err := r.Write(raw)
	if !errors.Is(err, storage.ErrNoSpace) {
		t.Errorf("receive: %v, want ErrNoSpace", err)
	}
	r.Close()
	free.Store(1 << 40)
	if r, err = s.Receive(info.Meta, info.Size); err != nil || r.Offset() != int64(n) {
		t.Fatalf("transfer resumed at offset %d, want %d (%v)", r.Offset(), n, err)
	}
	if _, err := r.Write(raw[r.Offset():]); err != nil {
		t.Fatal(err)
	}
	if _, err := r.Commit(); err != nil {
		t.Fatal(err)
	}
	storagetest.WantSnapshot(t, s, info, state)
	if got := names(t, opt.Dir); len(got) != 1 {
		t.Errorf("left behind: %v", got)
	}
}

// A failed write produces no snapshot, and its data is not reused later.
func TestSnapshotWriteFailures(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s := mustOpen(t, Options{Dir: dir})
	defer s.Close()
	info := storagetest.Save(t, s, storagetest.Meta(70, 3), storagetest.State(300_000))
	raw := storagetest.WantSnapshot(t, s, info, storagetest.State(300_000))
	must(t, s.Remove(70, 3))
	for _, at := range []int{0, 100_000, len(raw)} { // len(raw) makes the sync fail
		sw, err := s.Create(info.Meta)
		must(t, err)
		sr, err := s.Receive(info.Meta, info.Size)
		must(t, err)
		if sr.Offset() != 0 {
			t.Fatalf("got offset %d, want 0", sr.Offset())
		}
		w, r := sw.(*writer), sr.(*receiver)
		_, err = w.Write(storagetest.State(300_000)[:min(at, 300_000)])
		_, err2 := r.Write(raw[:at])
		must(t, errors.Join(err, err2))
		w.sink.(*fileSink).f.Close()
		r.sink.(*fileSink).f.Close()
		_, _ = w.Write(make([]byte, BlockBytes))
		if _, err := w.Commit(); !errors.Is(err, os.ErrClosed) {
			t.Errorf("commit: %v", err)
		}
		if at < len(raw) {
			_, err = r.Write(raw[at:])
		} else {
			_, err = r.Commit()
		}
		if !errors.Is(err, os.ErrClosed) {
			t.Errorf("receive: %v", err)
		}
		if got := names(t, dir); len(got) != 0 || len(s.List()) != 0 {
			t.Errorf("left behind: %v, %v", got, s.List())
		}
	}
}
