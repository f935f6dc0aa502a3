package snapstore

import (
	"bytes"
	"errors"
	"fmt"
	"io"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
)

// receiver implements storage.SnapshotReceiver. It writes only verified parts to its sink.
type receiver struct {
	draft
	path    string // used in errors
	size    int64  // expected file size, or 0 if unknown
	meta    []byte
	checker *checker
}

// newReceiver returns a receiver that resumes after the valid prefix of have, the previously
// received data. It also returns the length of that prefix. If meta is nil, the receiver accepts
// any snapshot.
func newReceiver(meta *raft.SnapshotMeta, size int64, have io.Reader, path string) (*receiver, int64, error) {
	r := &receiver{path: path, size: size}
	if meta != nil {
		r.meta = meta.Encode()
		if _, err := raft.DecodeSnapshotMeta(r.meta); err != nil {
			return nil, 0, fmt.Errorf("failed to receive snapshot: %w", err)
		}
		if min := int64(headerFixed + len(r.meta) + sumBytes + endBytes); size < min {
			return nil, 0, fmt.Errorf("invalid snapshot size %d: must be at least %d bytes: %w",
				size, min, storage.ErrSnapshotDamaged)
		}
	}
	r.checker = newChecker(r.handlePart)
	if have == nil {
		return r, 0, nil
	}
	b := make([]byte, maxBlock)
	for {
		n, err := have.Read(b)
		// The sender resends everything after the valid prefix.
		if r.checker.feed(b[:n]) != nil || err == io.EOF {
			r.checker.restart()
			return r, r.checker.offset, nil
		}
		if err != nil {
			return nil, 0, fmt.Errorf("failed to read partially received snapshot: %w", err)
		}
	}
}

// handlePart validates a part and writes it to the sink. The sink is nil while previously received
// parts are being verified.
func (r *receiver) handlePart(p part) error {
	c := r.checker
	if c.meta == nil && r.meta != nil && !bytes.Equal(p.raw[headerFixed:len(p.raw)-sumBytes], r.meta) {
		return errors.New("metadata does not match the announced snapshot")
	}
	behind := c.offset + int64(len(p.raw))
	last := p.raw[0] == kindEnd && c.meta != nil
	if r.size > 0 && (behind > r.size || last != (behind == r.size)) {
		return fmt.Errorf("file size does not match the announced %d bytes", r.size)
	}
	if r.sink == nil {
		return nil
	}
	if _, err := r.sink.Write(p.raw); err != nil {
		return &writeError{err}
	}
	return nil
}

// writeError marks an error from the sink, as opposed to invalid input.
type writeError struct{ error }

func (e *writeError) Unwrap() error { return e.error }

// Offset implements storage.SnapshotReceiver.
func (r *receiver) Offset() int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.checker.offset + int64(len(r.checker.buf))
}

// Write implements storage.SnapshotReceiver. Errors other than storage.ErrSnapshotDamaged and
// ErrSnapshotVersion are local failures. After storage.ErrNoSpace, the received data is kept for a
// later Receive.
func (r *receiver) Write(p []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := r.usable(); err != nil {
		return 0, err
	}
	before := r.checker.offset + int64(len(r.checker.buf))
	err := r.checker.feed(p)
	if err == nil {
		return len(p), nil
	}
	if ours, ok := errors.AsType[*writeError](err); ok {
		r.err = fmt.Errorf("failed to receive snapshot: %w", ours.error)
	} else {
		r.err = damaged(r.path, err)
	}
	if errors.Is(err, storage.ErrNoSpace) {
		_ = r.end(sink.keep)
	} else {
		_ = r.end(discard) // after a failed write, a later sync may falsely report success
	}
	return int(max(r.checker.offset-before, 0)), r.err
}

// Commit implements storage.SnapshotReceiver. It fails if the trailer has not arrived yet, in which
// case the caller may continue to Write.
func (r *receiver) Commit() (storage.SnapshotInfo, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := r.usable(); err != nil {
		return storage.SnapshotInfo{}, err
	}
	c := r.checker
	if c.trailer == nil {
		return storage.SnapshotInfo{}, fmt.Errorf("snapshot is incomplete at offset %d: %w",
			c.offset+int64(len(c.buf)), io.ErrUnexpectedEOF)
	}
	info := storage.SnapshotInfo{Meta: *c.meta, Size: c.offset}
	if err := r.commit(info); err != nil {
		r.err = fmt.Errorf("failed to receive snapshot: %w", err)
		return storage.SnapshotInfo{}, r.err
	}
	return info, nil
}

// Close implements storage.SnapshotReceiver.
func (r *receiver) Close() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.end(sink.keep)
}
