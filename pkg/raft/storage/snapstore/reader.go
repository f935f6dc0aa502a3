package snapstore

import (
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/coordd/coordd/internal/base/files"
	"github.com/coordd/coordd/pkg/raft/storage"
)

// source is a complete snapshot in a file or in memory.
type source interface {
	io.ReaderAt
	io.Closer
}

// reader implements storage.SnapshotReader.
type reader struct {
	src     source
	path    string // used in errors
	info    storage.SnapshotInfo
	trailer trailer

	mu      sync.Mutex // guards Read; ReadAt needs no lock
	checker *checker
	data    []byte // unread data of the current block
	raw     []byte
	err     error // sticky error
}

// newReader verifies the header and trailer. Read verifies the blocks.
func newReader(src source, size int64, path string) (*reader, error) {
	r := &reader{src: src, path: path}
	meta, header, err := readHeader(src, size)
	if err == nil {
		r.info = storage.SnapshotInfo{Meta: *meta, Size: size}
		r.trailer, err = readTrailer(src, size, header)
	}
	if err != nil {
		return nil, r.classify(err)
	}
	r.checker = newChecker(func(p part) error {
		r.data = p.data
		return nil
	})
	return r, nil
}

// errDisk marks an I/O error, which does not imply that the file is corrupt.
var errDisk = errors.New("read failed")

// classify distinguishes corruption from I/O errors.
func (r *reader) classify(err error) error {
	if errors.Is(err, errDisk) {
		return fmt.Errorf("snapshot %s: %w", r.path, files.Explain(err))
	}
	return damaged(r.path, err)
}

// readFull reads len(b) bytes at off. A short file counts as corruption; any other failure is an
// I/O error.
func readFull(src io.ReaderAt, b []byte, off int64) error {
	n, err := src.ReadAt(b, off)
	switch {
	case n == len(b):
		return nil
	case errors.Is(err, io.EOF):
		return fmt.Errorf("file is truncated at offset %d: %w", off+int64(n), io.ErrUnexpectedEOF)
	}
	return fmt.Errorf("%w at offset %d: %w", errDisk, off, err)
}

// Read implements storage.SnapshotReader.
func (r *reader) Read(p []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for len(r.data) == 0 {
		if r.err != nil {
			return 0, r.err
		}
		if r.checker.trailer != nil {
			r.err = io.EOF
			return 0, r.err
		}
		if err := r.step(); err != nil {
			r.err = r.classify(err)
			r.data = nil
			return 0, r.err
		}
		if len(p) == 0 {
			return 0, nil
		}
	}
	n := copy(p, r.data)
	r.data = r.data[n:]
	return n, nil
}

// step feeds the checker exactly the bytes that it needs, so that it yields at most one part.
func (r *reader) step() error {
	c := r.checker
	n := c.neededBytes - len(c.buf)
	if cap(r.raw) < n {
		r.raw = make([]byte, max(n, maxBlock))
	}
	raw := r.raw[:n]
	if err := readFull(r.src, raw, c.offset+int64(len(c.buf))); err != nil {
		return err
	}
	if err := c.feed(raw); err != nil {
		return err
	}
	if c.trailer != nil && c.offset != r.info.Size {
		return fmt.Errorf("%d unexpected bytes after the trailer", r.info.Size-c.offset)
	}
	return nil
}

// ReadAt implements storage.SnapshotReader. It is safe for concurrent use.
func (r *reader) ReadAt(p []byte, off int64) (int, error) { return r.src.ReadAt(p, off) }

// Info implements storage.SnapshotReader.
func (r *reader) Info() storage.SnapshotInfo { return r.info }

// Close implements storage.SnapshotReader.
func (r *reader) Close() error { return r.src.Close() }
