package snapstore

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"syscall"

	"github.com/coordd/coordd/internal/base/files"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
	"github.com/coordd/coordd/pkg/raft/storage/internal/disk"
)

// writebackBytes is the chunk size for incremental writeback. Without writeback, the final sync
// would write the whole snapshot and delay concurrent log syncs until it finished.
const writebackBytes = 2 << 20

// spaceCheck keeps snapshots from using the reserved free space on a shared disk.
type spaceCheck struct {
	dir       string
	reserve   int64
	freeBytes func(string) (int64, error)
}

// check returns storage.ErrNoSpace if writing n bytes would use the reserve.
func (r *spaceCheck) check(n int64) error {
	free, err := r.freeBytes(r.dir)
	if err != nil {
		return fmt.Errorf("failed to get free disk space: %w", err)
	}
	if free < r.reserve+n {
		return fmt.Errorf("%w: %d bytes available in %s, need %d", storage.ErrNoSpace, free, r.dir, r.reserve+n)
	}
	return nil
}

// fileSink writes to a temporary file and renames it on commit.
type fileSink struct {
	f               *os.File
	path            string // final path
	space           *spaceCheck
	at              int64 // current write offset
	writebackOffset int64 // writeback has been started up to this offset
	onCommit        func(storage.SnapshotInfo)
}

// Write implements sink.
func (s *fileSink) Write(b []byte) (int, error) {
	if s.at == s.writebackOffset { // start of a chunk
		if err := s.space.check(writebackBytes); err != nil {
			return 0, err
		}
	}
	n, err := s.f.WriteAt(b, s.at)
	s.at += int64(n)
	if errors.Is(err, syscall.ENOSPC) {
		err = fmt.Errorf("%w: %w", storage.ErrNoSpace, err)
	}
	if err != nil {
		return n, err
	}
	if s.at-s.writebackOffset >= writebackBytes {
		return n, s.advanceWriteback()
	}
	return n, nil
}

// advanceWriteback waits for the previous chunk's writeback to finish and starts writeback of the
// current chunk.
func (s *fileSink) advanceWriteback() error {
	if before := max(s.writebackOffset-2*writebackBytes, 0); before < s.writebackOffset {
		if err := disk.WaitWritten(s.f, before, s.writebackOffset-before); err != nil {
			return err
		}
	}
	if err := disk.StartWriting(s.f, s.writebackOffset, s.at-s.writebackOffset); err != nil {
		return err
	}
	s.writebackOffset = s.at
	return nil
}

// commit implements sink.
func (s *fileSink) commit(info storage.SnapshotInfo) error {
	if err := files.Commit(s.f, s.path); err != nil {
		return err
	}
	if s.onCommit != nil {
		s.onCommit(info)
	}
	return nil
}

// keep implements sink.
func (s *fileSink) keep() error { return s.f.Close() }

// discard implements sink.
func (s *fileSink) discard() {
	s.f.Close()
	os.Remove(s.f.Name())
}

// openFile opens a complete snapshot file.
func openFile(path string) (*reader, error) {
	f, err := os.Open(path)
	var missing *os.PathError
	if errors.As(err, &missing) && errors.Is(err, os.ErrNotExist) && files.ExplainIn("", err) == nil {
		return nil, fmt.Errorf("snapshot %s: %w (%w)", path, storage.ErrNoSnapshot, missing.Err) // avoid repeating the path
	}
	if err != nil {
		return nil, fmt.Errorf("failed to open snapshot: %w", files.Explain(err))
	}
	info, err := f.Stat()
	if err == nil && !info.Mode().IsRegular() {
		err = errors.New("not a regular file")
	}
	if err != nil {
		f.Close()
		return nil, fmt.Errorf("failed to open snapshot %s: %w", path, err)
	}
	r, err := newReader(f, info.Size(), path)
	if err != nil {
		f.Close()
		return nil, err
	}
	return r, nil
}

// OpenFile opens a snapshot file, which need not belong to a store.
func OpenFile(path string) (storage.SnapshotReader, error) {
	r, err := openFile(path)
	if err != nil {
		return nil, err
	}
	return r, nil
}

// newFile creates the temporary file for a snapshot outside a store.
func newFile(path string) (*fileSink, error) {
	f, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+".*")
	if err != nil {
		return nil, fmt.Errorf("failed to create snapshot: %w", files.Explain(err))
	}
	return &fileSink{
		f:     f,
		path:  path,
		space: &spaceCheck{dir: filepath.Dir(path), freeBytes: disk.FreeBytes},
	}, nil
}

// CreateFile starts a snapshot at path, outside any store. Commit replaces an existing file.
func CreateFile(path string, meta raft.SnapshotMeta) (storage.SnapshotWriter, error) {
	s, err := newFile(path)
	if err != nil {
		return nil, err
	}
	w, err := newWriter(meta, s)
	if err != nil {
		return nil, err
	}
	return w, nil
}

// ReceiveFile reads raw snapshot bytes from a reader, verifies them and writes them to path,
// outside any store. It replaces an existing file only after the snapshot is complete.
func ReceiveFile(path string, from io.Reader) (storage.SnapshotInfo, error) {
	s, err := newFile(path)
	if err != nil {
		return storage.SnapshotInfo{}, err
	}
	r, _, err := newReceiver(nil, 0, nil, path)
	if err != nil {
		s.discard()
		return storage.SnapshotInfo{}, err
	}
	r.sink = s
	defer r.Abort() // no-op after Commit
	if _, err := io.CopyBuffer(r, from, make([]byte, BlockBytes)); err != nil {
		return storage.SnapshotInfo{}, fmt.Errorf("failed to receive snapshot %s: %w", path, err)
	}
	info, err := r.Commit()
	if err != nil {
		return storage.SnapshotInfo{}, fmt.Errorf("failed to receive snapshot %s: %w", path, err)
	}
	return info, nil
}
