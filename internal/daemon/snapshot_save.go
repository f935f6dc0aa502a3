package daemon

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/coordd/coordd/internal/base/files"
	"github.com/coordd/coordd/internal/daemon/datadir"
	"github.com/coordd/coordd/pkg/raft/storage"
)

// scratchReserve is the disk space that must stay free while a snapshot is saved for an operator.
// It exceeds the threshold at which the log rejects writes.
const scratchReserve = 4 * reserveBytes

// scratch creates an unlinked file in the data directory. Its space is freed when the file is
// closed or the process exits.
func (d *Daemon) scratch() (*os.File, error) {
	f, err := os.CreateTemp(d.cfg.DataDir, "save-*.scratch")
	if err != nil {
		return nil, err
	}
	if err := os.Remove(f.Name()); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// saveSnapshot writes a current snapshot for an operator, and fails if that would use disk space
// that the log needs. The read barrier ensures that no newer leader has acknowledged later writes.
func (d *Daemon) saveSnapshot(ctx context.Context, w io.Writer, downgrade uint32) (index uint64, err error) {
	if _, err := d.node.ReadBarrier(ctx); err != nil {
		return 0, err
	}
	w = &reserveWriter{
		w:    w,
		free: func() (uint64, error) { return files.FreeBytes(d.cfg.DataDir) },
	}
	if downgrade == 0 {
		info, err := d.node.SaveSnapshot(ctx, w)
		return info.Meta.Index, err
	}
	defaults := d.sm.UserDefaults().Encode() // first, so that a snapshot with records is a finished one
	if len(defaults) > datadir.MaxDefaultsBytes {
		d.log.Warn("a converted backup omits the default namespaces, because there are too many; " +
			"save backups with this release")
		defaults = nil
	}
	snapshot, err := d.openCurrentSnapshot(ctx)
	if err != nil {
		return 0, err
	}
	defer snapshot.Close()
	return snapshot.Info().Meta.Index, datadir.Downgrade(ctx, w, snapshot, downgrade, defaults)
}

// openCurrentSnapshot takes a snapshot and opens the stored file. A downgrade reads its source
// twice, and a copy of the source would need more disk space.
func (d *Daemon) openCurrentSnapshot(ctx context.Context) (storage.SnapshotReader, error) {
	for {
		info, err := d.node.SaveSnapshot(ctx, io.Discard)
		if err != nil {
			return nil, err
		}
		snapshot, err := d.snaps.Open(info.Meta.Index, info.Meta.Term)
		// The node deletes a snapshot once it has two newer ones.
		if !errors.Is(err, storage.ErrNoSnapshot) || ctx.Err() != nil {
			return snapshot, err
		}
	}
}

// reserveWriter fails before the disk fills up. It checks the free space every few MiB.
type reserveWriter struct {
	w               io.Writer
	free            func() (uint64, error)
	bytesUntilCheck int
}

const reserveCheckBytes = 4 << 20

func (r *reserveWriter) Write(p []byte) (int, error) {
	r.bytesUntilCheck -= len(p)
	if r.bytesUntilCheck <= 0 {
		free, err := r.free()
		if err != nil {
			return 0, fmt.Errorf("failed to get free space of the data directory: %w", err)
		}
		if free < scratchReserve+reserveCheckBytes {
			return 0, fmt.Errorf("%w: %d MiB free, but saving a snapshot must leave %d MiB",
				storage.ErrNoSpace, free>>20, scratchReserve>>20)
		}
		r.bytesUntilCheck = reserveCheckBytes
	}
	return r.w.Write(p)
}
