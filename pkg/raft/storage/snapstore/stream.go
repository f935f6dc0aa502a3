package snapstore

import (
	"errors"
	"fmt"
	"io"

	"github.com/coordd/coordd/internal/base/files"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
)

// OpenStream reads a snapshot file sequentially, for example from a pipe, and returns its metadata
// and a reader of the state machine's data. The reader buffers one block, and returns io.EOF only
// after the whole file is verified. name appears in errors.
func OpenStream(from io.Reader, name string) (raft.SnapshotMeta, io.Reader, error) {
	s := &stream{from: from, name: name, raw: make([]byte, maxBlock)}
	s.checker = newChecker(func(p part) error {
		s.data = p.data
		return nil
	})
	for s.checker.meta == nil {
		if err := s.step(); err != nil {
			return raft.SnapshotMeta{}, nil, err
		}
	}
	return *s.checker.meta, s, nil
}

type stream struct {
	from    io.Reader
	name    string
	checker *checker
	raw     []byte
	data    []byte // unread data of the current block
	err     error  // sticky error
}

// Read implements io.Reader.
func (s *stream) Read(p []byte) (int, error) {
	for len(s.data) == 0 && s.err == nil {
		s.err = s.step()
	}
	if s.err != nil {
		return 0, s.err
	}
	n := copy(p, s.data)
	s.data = s.data[n:]
	return n, nil
}

// step feeds the checker at most one part.
func (s *stream) step() error {
	c := s.checker
	raw := s.raw[:min(len(s.raw), c.neededBytes-len(c.buf))]
	n, err := io.ReadFull(s.from, raw)
	switch {
	case errors.Is(err, io.EOF) && c.trailer != nil:
		return io.EOF
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return damaged(s.name, fmt.Errorf("file is truncated at offset %d", c.offset+int64(len(c.buf)+n)))
	case err != nil:
		return fmt.Errorf("snapshot %s: %w", s.name, files.Explain(err))
	}
	err = c.feed(raw)
	if err == nil {
		return nil
	}
	if c.meta == nil && len(c.buf) > headerFixed && sealed(c.buf) { // intact metadata in an unknown layout
		err = fmt.Errorf("%w: %w", storage.ErrSnapshotVersion, err)
	}
	return damaged(s.name, err)
}
