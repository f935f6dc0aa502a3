package storagetest

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
)

// SnapshotsOpener opens a snapshot store. The suite calls it again only after closing the previous
// store.
type SnapshotsOpener func(t testing.TB) storage.Snapshots

// RunSnapshots runs the conformance suite for storage.Snapshots. fresh must create an empty store.
func RunSnapshots(t *testing.T, fresh func(t testing.TB) SnapshotsOpener) {
	for _, c := range []struct {
		name string
		run  func(*storeHarness)
	}{
		{"a new store is empty", noSnapshots},
		{"snapshots of all sizes round-trip", snapshotSizes},
		{"incomplete snapshots are not listed", snapshotsAtomic},
		{"newest snapshot is listed first", snapshotsOrdered},
		{"newer snapshot replaces a corrupt one", setAside},
		{"reader survives Remove and Close", readerStays},
		{"concurrent reads", manyReaders},
		{"received snapshot matches the original", copies},
		{"interrupted transfer resumes", copyResumes},
		{"different transfer starts from zero", copyReplaced},
		{"corrupt transfer is detected", copyDamaged},
		{"invalid metadata is rejected", badMeta},
		{"closed store rejects operations", snapshotsClosed},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			s := &storeHarness{T: t, open: fresh(t)}
			s.Snapshots = s.open(t)
			t.Cleanup(func() { s.Close() })
			c.run(s)
		})
	}
}

// storeHarness wraps a store under test across restarts. Its helpers fail the test on error.
type storeHarness struct {
	*testing.T
	storage.Snapshots
	open SnapshotsOpener
}

func (s *storeHarness) restart() {
	s.Helper()
	if err := s.Close(); err != nil {
		s.Fatalf("close: %v", err)
	}
	s.Snapshots = s.open(s)
}

// lists verifies that the store lists exactly the given snapshots.
func (s *storeHarness) lists(want ...storage.SnapshotInfo) {
	s.Helper()
	if d := cmp.Diff(want, s.List()); len(want)+len(s.List()) > 0 && d != "" {
		s.Fatalf("list (-want +got):\n%s", d)
	}
}

func (s *storeHarness) create(meta raft.SnapshotMeta) storage.SnapshotWriter {
	s.Helper()
	w, err := s.Create(meta)
	if err != nil {
		s.Fatal(err)
	}
	return w
}

func (s *storeHarness) receive(meta raft.SnapshotMeta, size int64) storage.SnapshotReceiver {
	s.Helper()
	r, err := s.Receive(meta, size)
	if err != nil {
		s.Fatal(err)
	}
	return r
}

func (s *storeHarness) reader(index, term uint64) storage.SnapshotReader {
	s.Helper()
	r, err := s.Open(index, term)
	if err != nil {
		s.Fatal(err)
	}
	s.Cleanup(func() { r.Close() })
	return r
}

// put writes b and fails the test on error.
func (s *storeHarness) put(to io.Writer, b []byte) {
	s.Helper()
	if _, err := to.Write(b); err != nil {
		s.Fatal(err)
	}
}

func (s *storeHarness) remove(index, term uint64) {
	s.Helper()
	if err := s.Remove(index, term); err != nil {
		s.Fatalf("remove: %v", err)
	}
}

// Meta returns snapshot metadata for the given index and term.
func Meta(index, term uint64) raft.SnapshotMeta {
	return raft.SnapshotMeta{
		Index:       index,
		Term:        term,
		Time:        int64(index) * 1000,
		Hash:        storage.Hash{byte(index), byte(term)},
		ConfigIndex: 1,
		Config: raft.Configuration{
			ClusterID: raft.ClusterID{7},
			Version:   1,
			Members: []raft.Member{
				{ID: 1, Name: "a", Address: "127.0.0.1:1"}, {ID: 2, Name: "b", Address: "127.0.0.1:2", Learner: true},
			},
		},
	}
}

// State returns n bytes of pseudorandom state machine data. No two blocks are equal.
func State(n int) []byte {
	b := make([]byte, n)
	x := uint32(n)*2654435761 + 1
	for i := range b {
		x ^= x << 13
		x ^= x >> 17
		x ^= x << 5
		b[i] = byte(x)
	}
	return b
}

// Save writes a snapshot to a store and fails the test on error.
func Save(t testing.TB, s storage.Snapshots, meta raft.SnapshotMeta, state []byte) storage.SnapshotInfo {
	t.Helper()
	w, err := s.Create(meta)
	if err != nil {
		t.Fatalf("create: %v", err)
	}
	defer w.Abort()
	for rest := state; len(rest) > 0; { // writes are not aligned to blocks
		n := min(len(rest), 10_007)
		if k, err := w.Write(rest[:n]); err != nil || k != n {
			t.Fatalf("wrote %d of %d bytes: %v", k, n, err)
		}
		rest = rest[n:]
	}
	info, err := w.Commit()
	if err != nil {
		t.Fatalf("commit: %v", err)
	}
	return info
}

// WantSnapshot verifies a stored snapshot against info and state, and returns its raw bytes.
func WantSnapshot(t testing.TB, s storage.Snapshots, info storage.SnapshotInfo, state []byte) []byte {
	t.Helper()
	r, err := s.Open(info.Meta.Index, info.Meta.Term)
	if err != nil {
		t.Fatalf("open: %v", err)
	}
	defer r.Close()
	if d := cmp.Diff(info, r.Info()); d != "" {
		t.Fatalf("info (-want +got):\n%s", d)
	}
	got, err := io.ReadAll(r)
	if err != nil || !bytes.Equal(got, state) {
		t.Fatalf("data differs: read %d bytes, wrote %d (error: %v)", len(got), len(state), err)
	}
	raw := make([]byte, info.Size)
	if n, err := r.ReadAt(raw, 0); int64(n) != info.Size || err != nil && !errors.Is(err, io.EOF) {
		t.Fatalf("ReadAt returned %d of %d bytes: %v", n, info.Size, err)
	}
	if n, err := r.ReadAt(make([]byte, 1), info.Size); n != 0 || !errors.Is(err, io.EOF) {
		t.Fatalf("ReadAt past the end = %d, %v, want 0, io.EOF", n, err)
	}
	return raw
}

func noSnapshots(s *storeHarness) {
	for range 2 {
		s.lists()
		if _, err := s.Open(1, 1); !errors.Is(err, storage.ErrNoSnapshot) {
			s.Fatalf("Open: got %v, want ErrNoSnapshot", err)
		}
		s.remove(1, 1) // removing a missing snapshot succeeds
		s.restart()
	}
}

func snapshotSizes(s *storeHarness) {
	var infos []storage.SnapshotInfo
	sizes := []int{0, 1, 5000, 64<<10 - 1, 64 << 10, 64<<10 + 1, 1 << 20, 5<<20 + 77}
	for i, n := range sizes {
		info := Save(s, s, Meta(uint64(i)+1, 3), State(n))
		if info.Size < int64(n) || !cmp.Equal(info.Meta, Meta(uint64(i)+1, 3)) {
			s.Fatalf("unexpected info %+v for %d bytes of data", info, n)
		}
		infos = append(infos, info)
	}
	for range 2 {
		for i, n := range sizes {
			WantSnapshot(s, s, infos[i], State(n))
		}
		s.restart()
	}
}

func snapshotsAtomic(s *storeHarness) {
	w := s.create(Meta(5, 2))
	s.put(w, State(200_000))
	s.lists()
	if _, err := s.Open(5, 2); !errors.Is(err, storage.ErrNoSnapshot) {
		s.Fatalf("Open: got %v, want ErrNoSnapshot", err)
	}
	w.Abort()
	w.Abort()
	if _, err := w.Write([]byte("x")); err == nil {
		s.Error("Write succeeded after Abort")
	}
	if _, err := w.Commit(); err == nil {
		s.Error("Commit succeeded after Abort")
	}
	s.lists()
	w = s.create(Meta(6, 2))
	s.put(w, State(200_000))
	s.restart() // simulates a crash during the write
	s.lists()
	if _, err := w.Commit(); err == nil {
		s.Error("Commit succeeded after the store was closed")
	}
	info := Save(s, s, Meta(5, 2), State(9))
	s.lists(info)
	s.restart()
	s.lists(info)
}

func snapshotsOrdered(s *storeHarness) {
	var infos [3]storage.SnapshotInfo
	for _, i := range []int{1, 2, 0} {
		infos[i] = Save(s, s, Meta([]uint64{1000, 200, 99}[i], []uint64{7, 9, 9}[i]), State(i*100))
	}
	s.lists(infos[:]...)
	s.restart()
	s.lists(infos[:]...)
	infos[1] = Save(s, s, infos[1].Meta, State(77)) // overwrite
	s.lists(infos[:]...)
	WantSnapshot(s, s, infos[1], State(77))
	s.remove(200, 9)
	s.lists(infos[0], infos[2])
	s.restart()
	s.lists(infos[0], infos[2])
}

func setAside(s *storeHarness) {
	older, bad := Save(s, s, Meta(10, 2), State(100)), Save(s, s, Meta(20, 2), State(200))
	why := fmt.Errorf("block 3: %w", storage.ErrSnapshotDamaged)
	aside := func(info storage.SnapshotInfo) {
		s.Helper()
		if err := s.SetAside(info.Meta.Index, info.Meta.Term, why); err != nil {
			s.Fatal(err)
		}
	}
	aside(bad)
	aside(bad)
	s.lists(older)
	if _, err := s.Open(20, 2); !errors.Is(err, why) {
		s.Errorf("Open after SetAside: got %v, want the error passed to SetAside", err)
	}
	newer := Save(s, s, Meta(30, 2), State(300))
	s.lists(newer, older)
	if _, err := s.Open(20, 2); !errors.Is(err, storage.ErrNoSnapshot) {
		s.Errorf("Open after saving a newer snapshot: got %v, want ErrNoSnapshot", err)
	}
	aside(newer)
	newer = Save(s, s, newer.Meta, State(300)) // replaces the corrupt snapshot
	s.lists(newer, older)
	WantSnapshot(s, s, newer, State(300))
	aside(bad) // already deleted
	s.restart()
	s.lists(newer, older)
}

func readerStays(s *storeHarness) {
	state := State(300_000)
	Save(s, s, Meta(5, 2), state)
	r := s.reader(5, 2)
	first := make([]byte, 1000)
	if _, err := io.ReadFull(r, first); err != nil {
		s.Fatal(err)
	}
	s.remove(5, 2)
	s.lists()
	if err := s.Close(); err != nil {
		s.Fatal(err)
	}
	rest, err := io.ReadAll(r)
	if err != nil || !bytes.Equal(append(first, rest...), state) {
		s.Fatalf("data differs: read %d bytes, wrote %d (error: %v)", len(first)+len(rest), len(state), err)
	}
}

func manyReaders(s *storeHarness) {
	state := State(400_000)
	info := Save(s, s, Meta(5, 2), state)
	raw, r := WantSnapshot(s, s, info, state), s.reader(5, 2)
	results := make(chan error)
	for i := range 8 {
		go func() { // all goroutines share one reader
			b := make([]byte, 1000+i*777)
			for off := int64(0); off < info.Size; off += int64(len(b)) {
				n, err := r.ReadAt(b, off)
				if err != nil && !errors.Is(err, io.EOF) || !bytes.Equal(b[:n], raw[off:off+int64(n)]) {
					results <- fmt.Errorf("bad read at offset %d: %d bytes, error %w", off, n, err)
					return
				}
			}
			results <- nil
		}()
	}
	for range 8 {
		if err := <-results; err != nil {
			s.Error(err)
		}
	}
}

func badMeta(s *storeHarness) {
	meta := Meta(5, 2)
	meta.ConfigIndex = 6
	if _, err := s.Create(meta); err == nil {
		s.Error("Create accepted invalid metadata")
	}
	if _, err := s.Receive(meta, 1000); err == nil {
		s.Error("Receive accepted invalid metadata")
	}
	if _, err := s.Receive(Meta(5, 2), 3); !errors.Is(err, storage.ErrSnapshotDamaged) {
		s.Errorf("Receive with an invalid size: got %v, want ErrSnapshotDamaged", err)
	}
	s.restart()
	s.lists()
}

func snapshotsClosed(s *storeHarness) {
	info := Save(s, s, Meta(5, 2), State(10))
	r, w := s.receive(Meta(6, 2), 1<<20), s.create(Meta(7, 2))
	for range 2 {
		if err := s.Close(); err != nil {
			s.Fatalf("close: %v", err)
		}
	}
	if _, err := r.Write([]byte("c")); err == nil {
		s.Error("receiver accepted a write after Close")
	}
	if _, err := w.Write([]byte("c")); err == nil {
		s.Error("writer accepted a write after Close")
	}
	_, openErr := s.Open(5, 2)
	_, createErr := s.Create(Meta(8, 2))
	_, receiveErr := s.Receive(Meta(8, 2), 1000)
	for _, err := range []error{
		openErr, createErr, receiveErr, s.Remove(5, 2), s.SetAside(5, 2, storage.ErrSnapshotDamaged),
	} {
		if !errors.Is(err, storage.ErrClosed) {
			s.Errorf("got %v, want ErrClosed", err)
		}
	}
	s.restart()
	s.lists(info)
}
