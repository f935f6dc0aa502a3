package badgerlog

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/coordd/coordd/pkg/raft/storage/internal/disk"
	"github.com/coordd/coordd/pkg/raft/storage/ledger"
)

// Limits on how much Probe writes, regardless of disk speed.
const (
	probeBytes = 4 << 20
	// ProbeWrites is the maximum number of writes in one call to Probe.
	ProbeWrites = 8192
)

// Probe measures durable write latency in dir. Like the WAL, it persists each small batch with one
// write to a previously written block. It calls took with the duration of each write and stops when
// limit has elapsed, after ProbeWrites writes, or when ctx is canceled. Unless ctx is canceled, it
// writes at least once. The temporary file is unlinked immediately, so nothing remains even if the
// process crashes.
func Probe(ctx context.Context, dir string, limit time.Duration, took func(time.Duration)) (err error) {
	f, err := createUnlinkedFile(dir, probeBytes)
	if err != nil {
		return fmt.Errorf("failed to create temporary file in %s: %w", dir, err)
	}
	j := &wal{f: f}
	defer func() { err = errors.Join(err, j.close()) }()
	if again, direct, err := disk.OpenDirect(fmt.Sprintf("/dev/fd/%d", f.Fd())); err == nil {
		j.f = again
		j.direct = direct
		if err := f.Close(); err != nil {
			return fmt.Errorf("failed to close temporary file in %s: %w", dir, err)
		}
	}
	first := time.Now()
	for i := 0; i < ProbeWrites && ctx.Err() == nil && (i == 0 || time.Since(first) < limit); i++ {
		from := int64(i) * ledger.BlockBytes % probeBytes
		w := ledger.Write{Link: ledger.Link{Number: uint64(i)}}
		begin := time.Now()
		if err := j.write(&w, ledger.Span{From: from, To: from + ledger.BlockBytes}); err != nil {
			return fmt.Errorf("failed to write temporary file in %s: %w", dir, err)
		}
		took(time.Since(begin))
	}
	return nil
}

// createUnlinkedFile returns a file filled with zeros, as createWAL does for the WAL.
func createUnlinkedFile(dir string, size int) (*os.File, error) {
	f, err := os.CreateTemp(dir, ".coordd-check-*")
	if err != nil {
		return nil, err
	}
	err = os.Remove(f.Name())
	if err == nil {
		_, err = f.Write(make([]byte, size))
	}
	if err == nil {
		err = f.Sync()
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}
