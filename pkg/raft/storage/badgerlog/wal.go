package badgerlog

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"syscall"

	"github.com/coordd/coordd/internal/base/files"
	"github.com/coordd/coordd/pkg/raft/storage/internal/disk"
	"github.com/coordd/coordd/pkg/raft/storage/ledger"
)

const walName = "journal"

// wal is the write-ahead log, stored in the file "journal". It makes each batch durable with one
// write. All blocks are zero-filled in advance, so that later writes do not change file system
// metadata.
type wal struct {
	f          *os.File
	size       int64
	direct     bool // writes bypass the page cache and are durable on return
	hasWritten bool
	buf        []byte
}

// createWAL atomically creates a zero-filled WAL file.
func createWAL(dir string, size int64) error {
	err := files.Replace(filepath.Join(dir, walName), func(f *os.File) error { return zeros(f, size) })
	if err != nil {
		return fmt.Errorf("failed to create WAL of %d bytes: %w", size, err)
	}
	return nil
}

// zeros writes n zero bytes to f.
func zeros(f *os.File, n int64) (err error) {
	for chunk := make([]byte, min(n, 128<<10)); n > 0 && err == nil; n -= int64(len(chunk)) {
		_, err = f.Write(chunk[:min(n, int64(len(chunk)))])
	}
	return err
}

// openWAL opens the WAL for writing.
func openWAL(dir string) (*wal, error) {
	f, direct, err := disk.OpenDirect(filepath.Join(dir, walName))
	if err != nil {
		return nil, fmt.Errorf("failed to open WAL: %w", err)
	}
	info, err := f.Stat()
	if err != nil {
		return nil, errors.Join(fmt.Errorf("failed to open WAL: %w", err), f.Close())
	}
	return &wal{f: f, direct: direct, size: info.Size() / ledger.BlockBytes * ledger.BlockBytes}, nil
}

// write persists w in the span s.
func (j *wal) write(w *ledger.Write, s ledger.Span) error {
	w.Offset = s.From
	size := int(s.To - s.From)
	if len(j.buf) < size {
		j.buf = disk.Aligned(size)
	}
	n := len(w.Append(j.buf[:0]))
	clear(j.buf[n:size])
	err := j.put(j.buf[:size], s.From)
	if errors.Is(err, syscall.EINVAL) && j.direct && !j.hasWritten {
		if err = j.disableDirectIO(); err == nil {
			err = j.put(j.buf[:size], s.From)
		}
	}
	if err != nil {
		return fmt.Errorf("failed to write WAL: %w", err)
	}
	j.hasWritten = true
	return nil
}

func (j *wal) put(b []byte, off int64) error {
	_, err := j.f.WriteAt(b, off)
	if err == nil && !j.direct {
		err = disk.SyncData(j.f)
	}
	return err
}

// disableDirectIO falls back to buffered writes on a file system that accepts O_DIRECT at open but
// rejects direct writes.
func (j *wal) disableDirectIO() error {
	f, err := os.OpenFile(j.f.Name(), os.O_RDWR, 0)
	if err != nil {
		return err
	}
	old := j.f
	j.f = f
	j.direct = false
	return old.Close()
}

func (j *wal) close() error { return j.f.Close() }

// readWAL scans the WAL for intact writes.
func readWAL(dir string, owner *ledger.Identity) (at ledger.JournalFile) {
	f, err := os.Open(filepath.Join(dir, walName))
	if err != nil {
		return ledger.JournalFile{Missing: errors.Is(err, os.ErrNotExist), Err: err}
	}
	defer f.Close()
	if info, err := f.Stat(); err != nil {
		at.Err = err
	} else {
		at.Bytes = info.Size()
		at.Err = findWrites(f, owner, &at)
	}
	return at
}

// findWrites scans the WAL through a small buffer, because the file is larger than a node's usual
// memory footprint.
func findWrites(f *os.File, owner *ledger.Identity, at *ledger.JournalFile) error {
	window := make([]byte, 128<<10)
	var from int64
	var large []byte
	for off := int64(0); off+ledger.BlockBytes <= at.Bytes; off += ledger.BlockBytes {
		if off == 0 || off >= from+int64(len(window)) {
			n, err := f.ReadAt(window, off)
			if err != nil && !errors.Is(err, io.EOF) {
				return err
			}
			clear(window[n:])
			from = off
		}
		b := window[off-from:]
		n := int64(ledger.WriteLength(b))
		if n == 0 || n > at.Bytes-off {
			continue
		}
		if n > int64(len(b)) {
			if n > int64(len(large)) {
				large = make([]byte, n)
			}
			b = large[:n]
			if _, err := f.ReadAt(b, off); err != nil {
				return err
			}
		}
		w, err := ledger.ParseWrite(b, off, owner)
		switch {
		case errors.Is(err, ledger.ErrNewer):
			return err
		case errors.Is(err, ledger.ErrForeign):
			at.Foreign = true
		case err == nil:
			w.Values = nil
			at.Found = append(at.Found, w)
			off += w.Blocks() - ledger.BlockBytes
		}
	}
	at.Foreign = at.Foreign && len(at.Found) == 0
	return nil
}

// readValues reads the encoded entries of a write found by readWAL.
func readValues(dir string, w *ledger.Write, owner *ledger.Identity) ([]byte, error) {
	f, err := os.Open(filepath.Join(dir, walName))
	if err != nil {
		return nil, err
	}
	defer f.Close()
	b := make([]byte, w.Bytes)
	if _, err := f.ReadAt(b, w.Offset); err != nil {
		return nil, err
	}
	again, err := ledger.ParseWrite(b, w.Offset, owner)
	if err == nil && again.Link != w.Link {
		err = fmt.Errorf("write %d changed during recovery: %w", w.Number, ErrDamaged)
	}
	return again.Values, err
}
