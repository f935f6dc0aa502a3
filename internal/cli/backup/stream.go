package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/coordd/coordd/internal/base/files"
	"github.com/coordd/coordd/internal/daemon/datadir"
)

const (
	// streamName stands for a stream in summaries and errors.
	streamName = "-"
	// spoolReserve is the space that a spool must leave free, because a node may use the same disk.
	spoolReserve = 1 << 30
)

var errRestarted = errors.New("the download restarted after a part was written, " +
	"because the leader changed or the reader stalled; discard the output and retry")

// ToStream writes a snapshot to out. spool is an empty temporary file, or nil. With a spool, the
// download survives a leader change and a slow reader, and out receives only a verified snapshot.
// Without a spool, or without space for one, ToStream verifies the snapshot while writing.
func (s *Saver) ToStream(ctx context.Context, out io.Writer, spool *os.File) (*datadir.SnapshotSummary, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	r, w := io.Pipe()
	done := make(chan error, 1)
	go func() {
		err := s.downloadInOrder(ctx, &orderedWriter{out: w, spool: spool})
		done <- err
		w.CloseWithError(err)
	}()
	saved, err := datadir.Verify(ctx, io.TeeReader(r, out), streamName)
	cancel()
	r.Close()
	if downloadErr := <-done; errors.Is(err, downloadErr) {
		err = downloadErr
	}
	if err != nil {
		return nil, err
	}
	return saved, nil
}

func (s *Saver) downloadInOrder(ctx context.Context, w *orderedWriter) error {
	size, err := s.Download(ctx, w, func(got, size int64) {
		w.err = w.flush(size)
		s.Progress(got, size)
	})
	if err != nil {
		return err
	}
	if w.err != nil || w.spool == nil {
		return w.err
	}
	if err := w.spool.Truncate(size); err != nil {
		return err
	}
	_, err = CopyOut(ctx, w.out, w.spool)
	return err
}

// orderedWriter passes the chunks of a download to the spool or to out. The client reports the
// snapshot's size only after writing a chunk, so WriteAt holds the chunk until flush.
type orderedWriter struct {
	out    io.Writer
	spool  *os.File
	chunk  []byte
	offset int64 // of chunk
	sent   int64 // bytes written to out
	err    error // result of the last flush
}

// WriteAt implements io.WriterAt.
func (w *orderedWriter) WriteAt(chunk []byte, offset int64) (int, error) {
	if w.err != nil {
		return 0, w.err
	}
	w.chunk = append(w.chunk[:0], chunk...)
	w.offset = offset
	return len(chunk), nil
}

func (w *orderedWriter) flush(size int64) error {
	if w.offset == 0 && w.spool != nil && !hasSpace(w.spool, size+spoolReserve) {
		w.spool = nil
	}
	if w.spool != nil {
		if _, err := w.spool.WriteAt(w.chunk, w.offset); err != nil {
			return fmt.Errorf("failed to write a temporary file (check $TMPDIR): %w", err)
		}
		return nil
	}
	if w.offset != w.sent {
		return errRestarted
	}
	n, err := w.out.Write(w.chunk)
	w.sent += int64(n)
	return err
}

// hasSpace reports whether the file system of f is known to have size bytes free.
func hasSpace(f *os.File, size int64) bool {
	free, err := files.FreeBytes(filepath.Dir(f.Name()))
	return err == nil && free >= uint64(size)
}
