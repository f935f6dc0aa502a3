package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/coordd/coordd/internal/base/files"
	"github.com/coordd/coordd/internal/daemon/datadir"
	"github.com/coordd/coordd/pkg/raft/storage/snapstore"
)

// saveAttempts limits the downloads of a run whose partial file is deleted by other runs.
const saveAttempts = 5

// Saver saves the snapshots of a cluster. All fields are required.
type Saver struct {
	// Download has the contract of the client's Operator.SaveSnapshot.
	Download func(ctx context.Context, w io.WriterAt, progress func(got, size int64)) (size int64, err error)
	// Progress receives the downloaded and the total bytes.
	Progress func(got, size int64)
	// Warn receives problems that do not prevent the backup.
	Warn func(message string)

	// From the latest download, even a failed one.
	clusterID string
	index     uint64
}

// ToFile saves a verified snapshot at path. ToFile replaces an existing file, but keeps a backup
// of another cluster under a new name.
func (s *Saver) ToFile(ctx context.Context, path string) (*datadir.SnapshotSummary, error) {
	sweepFile(path, s.Warn)
	return s.save(ctx, path)
}

func (s *Saver) save(ctx context.Context, path string) (saved *datadir.SnapshotSummary, err error) {
	for range saveAttempts {
		err = withPartial(path, func(f *os.File) (err error) {
			if err := s.download(ctx, f); err != nil {
				return err
			}
			if saved, err = syncAndVerify(ctx, f, path); err != nil {
				return fmt.Errorf("failed to save the leader's snapshot: %w", err)
			}
			if err := s.keepOtherCluster(ctx, path, saved.ClusterID); err != nil {
				return err
			}
			return commit(f, path)
		})
		if err == nil {
			return saved, nil
		}
		if !errors.Is(err, errPartialLost) {
			break
		}
	}
	return nil, err
}

// download writes a snapshot to f. After a write error the download continues, because the leader
// rejects other downloads until an abandoned one expires.
func (s *Saver) download(ctx context.Context, f *os.File) error {
	var writeErr error
	size, err := s.Download(ctx, writerAtFunc(func(chunk []byte, offset int64) error {
		s.noteHeader(chunk, offset)
		if writeErr == nil {
			_, writeErr = f.WriteAt(chunk, offset)
		}
		return nil
	}), s.Progress)
	if err != nil {
		return err
	}
	if writeErr != nil {
		return writeErr
	}
	return f.Truncate(size) // a download from the previous leader may have been longer
}

// noteHeader records which state is being downloaded. Verification reports an invalid header.
func (s *Saver) noteHeader(chunk []byte, offset int64) {
	if offset != 0 {
		return
	}
	if meta, _, err := snapstore.OpenStream(bytes.NewReader(chunk), "snapshot"); err == nil {
		s.clusterID = meta.Config.ClusterID.String()
		s.index = meta.Index
	}
}

// identify learns the cluster's ID and index if the volume was too full to start a download.
func (s *Saver) identify(ctx context.Context) error {
	if s.clusterID != "" {
		return nil
	}
	_, err := s.Download(ctx, writerAtFunc(func(chunk []byte, offset int64) error {
		s.noteHeader(chunk, offset)
		return nil
	}), s.Progress)
	return err
}

// keepOtherCluster renames the file at path if the file is a backup of another cluster. After the
// loss of all disks, that file may be the only copy of the data.
func (s *Saver) keepOtherCluster(ctx context.Context, path, clusterID string) error {
	old, err := Check(ctx, path)
	kept := path + "." + old.ClusterID
	switch {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case errors.Is(err, fs.ErrNotExist), old.ClusterID == clusterID, old.Status == Damaged, old.Status == Foreign:
		return nil
	case old.ClusterID == "":
		kept += "unknown"
	}
	kept, err = renameAside(path, kept)
	if errors.Is(err, fs.ErrNotExist) { // a concurrent run has renamed the file
		return nil
	}
	if err != nil {
		return fmt.Errorf("failed to keep the previous backup: %w", err)
	}
	s.Warn(fmt.Sprintf("renamed the previous %s to %s, because its cluster ID is unknown or differs from %s",
		path, kept, clusterID))
	return nil
}

// renameAside durably renames path to name, or to name.N if that name is taken, and returns the new
// name.
func renameAside(path, name string) (string, error) {
	target := name
	for n := 2; ; n++ {
		placeholder, err := os.OpenFile(target, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
		if errors.Is(err, fs.ErrExist) {
			target = fmt.Sprintf("%s.%d", name, n)
			continue
		}
		if err != nil {
			return "", err
		}
		if err = placeholder.Close(); err == nil {
			err = os.Rename(path, target)
		}
		if err != nil {
			return "", errors.Join(err, os.Remove(target))
		}
		return target, files.SyncDir(filepath.Dir(target))
	}
}

type writerAtFunc func(chunk []byte, offset int64) error

// WriteAt implements io.WriterAt.
func (f writerAtFunc) WriteAt(chunk []byte, offset int64) (int, error) {
	if err := f(chunk, offset); err != nil {
		return 0, err
	}
	return len(chunk), nil
}
