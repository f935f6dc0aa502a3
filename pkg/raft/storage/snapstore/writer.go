package snapstore

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"sync"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
)

// sink is the destination of a snapshot's parts.
type sink interface {
	Write([]byte) (int, error)
	// commit makes the written data durable under its final name.
	commit(storage.SnapshotInfo) error
	// keep closes the sink and keeps the data for a later resume.
	keep() error
	// discard closes the sink and deletes the data.
	discard()
}

// errFinished is returned by a writer or receiver after Commit, Abort or Close.
var errFinished = errors.New("snapstore: snapshot writer is closed")

// draft is an incomplete snapshot. It holds the state common to writers and receivers.
type draft struct {
	mu        sync.Mutex
	sink      sink   // nil once finished
	err       error  // sticky error
	onRelease func() // optional; called once when the sink is released
}

// usable returns an error if the draft no longer accepts writes.
func (d *draft) usable() error {
	if d.err == nil && d.sink == nil {
		return errFinished
	}
	return d.err
}

// end finalizes the sink with finish and releases the sink.
func (d *draft) end(finish func(sink) error) error {
	if d.sink == nil {
		return nil
	}
	err := finish(d.sink)
	d.sink = nil
	if d.onRelease != nil {
		d.onRelease()
	}
	return err
}

// Abort implements storage.SnapshotWriter and SnapshotReceiver.
func (d *draft) Abort() {
	d.mu.Lock()
	defer d.mu.Unlock()
	_ = d.end(discard)
}

func discard(s sink) error {
	s.discard()
	return nil
}

// commit commits the snapshot, or discards it on failure.
func (d *draft) commit(info storage.SnapshotInfo) error {
	return d.end(func(s sink) error {
		err := s.commit(info)
		if err != nil {
			s.discard()
		}
		return err
	})
}

// writer implements storage.SnapshotWriter.
type writer struct {
	draft
	meta  raft.SnapshotMeta
	data  []byte // data buffered for the next block
	buf   []byte // encoding buffer for one part
	sum   hash.Hash
	last  trailer
	bytes int64 // total written
}

// newWriter creates a writer and writes the header.
func newWriter(meta raft.SnapshotMeta, to sink) (*writer, error) {
	w := &writer{draft: draft{sink: to}, meta: meta, sum: sha256.New(), data: make([]byte, 0, BlockBytes)}
	header, err := appendHeader(nil, &meta)
	if err == nil {
		err = w.put(header)
	}
	if err != nil {
		to.discard()
		return nil, w.wrapError(err)
	}
	return w, nil
}

func (w *writer) wrapError(err error) error {
	return fmt.Errorf("failed to write snapshot at index %d, term %d: %w", w.meta.Index, w.meta.Term, err)
}

func (w *writer) put(part []byte) error {
	w.sum.Write(part)
	n, err := w.sink.Write(part)
	w.bytes += int64(n)
	return err
}

// Write implements storage.SnapshotWriter.
func (w *writer) Write(p []byte) (n int, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if err := w.usable(); err != nil {
		return 0, err
	}
	for len(p) > 0 {
		k := min(len(p), BlockBytes-len(w.data))
		w.data = append(w.data, p[:k]...)
		p = p[k:]
		if len(w.data) == BlockBytes {
			if err := w.block(); err != nil {
				w.err = w.wrapError(err)
				return n, w.err
			}
		}
		n += k
	}
	return n, nil
}

func (w *writer) block() error {
	w.buf = appendBlock(w.buf[:0], uint32(w.last.blocks), w.data)
	w.last.blocks++
	w.last.bytes += uint64(len(w.data))
	w.data = w.data[:0]
	return w.put(w.buf)
}

// Commit implements storage.SnapshotWriter. On error, it discards the snapshot.
func (w *writer) Commit() (info storage.SnapshotInfo, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if err = w.usable(); err == nil {
		if info, err = w.finish(); err != nil {
			w.err = w.wrapError(err)
			err = w.err
		}
	}
	if err != nil {
		_ = w.end(discard)
		return storage.SnapshotInfo{}, err
	}
	return info, nil
}

func (w *writer) finish() (storage.SnapshotInfo, error) {
	if len(w.data) > 0 {
		if err := w.block(); err != nil {
			return storage.SnapshotInfo{}, err
		}
	}
	w.last.sum = [32]byte(w.sum.Sum(nil))
	if err := w.put(appendTrailer(w.buf[:0], &w.last)); err != nil {
		return storage.SnapshotInfo{}, err
	}
	info := storage.SnapshotInfo{Meta: w.meta, Size: w.bytes}
	return info, w.commit(info)
}
