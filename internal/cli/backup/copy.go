package backup

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/coordd/coordd/internal/base/files"
	"github.com/coordd/coordd/internal/daemon/datadir"
)

// CopyOut verifies a snapshot file, and then writes the file to out.
func CopyOut(ctx context.Context, out io.Writer, f *os.File) (*datadir.SnapshotSummary, error) {
	if _, err := datadir.Verify(ctx, contents(f), f.Name()); err != nil {
		return nil, err
	}
	return datadir.Verify(ctx, io.TeeReader(contents(f), out), f.Name())
}

// CopyIn stores a verified snapshot at path. An existing file must be identical, which makes a
// retry safe. name identifies the source in errors.
func CopyIn(
	ctx context.Context, path string, from io.Reader, name string, warn func(string),
) (copied *datadir.SnapshotSummary, err error) {
	sweepFile(path, warn)
	if _, err := os.Lstat(path); !errors.Is(err, fs.ErrNotExist) {
		return compare(ctx, path, from, name)
	}
	err = withPartial(path, func(f *os.File) (err error) {
		if _, err := datadir.Verify(ctx, io.TeeReader(from, f), name); err != nil {
			return err
		}
		if copied, err = syncAndVerify(ctx, f, path); err != nil {
			return err
		}
		if _, err := os.Lstat(path); !errors.Is(err, fs.ErrNotExist) { // created during the copy
			_, err = compare(ctx, path, contents(f), name)
			return err
		}
		return commit(f, path)
	})
	return copied, err
}

// compare verifies a snapshot, and returns an error unless the file at path is identical.
func compare(ctx context.Context, path string, from io.Reader, name string) (*datadir.SnapshotSummary, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, files.Explain(err)
	}
	defer f.Close()
	existing, incoming := sha256.New(), sha256.New()
	if _, err := io.Copy(existing, f); err != nil {
		return nil, files.Explain(err)
	}
	summary, err := datadir.Verify(ctx, io.TeeReader(from, incoming), name)
	if err != nil {
		return nil, err
	}
	if !bytes.Equal(existing.Sum(nil), incoming.Sum(nil)) {
		return nil, fmt.Errorf("%s already exists with other contents; choose another name", path)
	}
	return summary, files.SyncDir(filepath.Dir(path))
}
