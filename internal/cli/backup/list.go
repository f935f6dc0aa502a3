package backup

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/coordd/coordd/internal/base/files"
	"github.com/coordd/coordd/internal/daemon/datadir"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/pkg/raft/storage"
)

// Status is the result of verifying a file.
type Status string

// Only Damaged proves that a file cannot be restored.
const (
	Valid       Status = "valid"
	Newer       Status = "newer"       // intact, but only a later release can restore the state
	Damaged     Status = "damaged"     // truncated, or a checksum does not match
	Unsupported Status = "unsupported" // in a format that this release cannot verify
	Unreadable  Status = "unreadable"  // a read failed
	Foreign     Status = "foreign"     // not a snapshot, or a compressed or encrypted one
)

// isIntact reports whether all checksums of a file are verified.
func (s Status) isIntact() bool { return s == Valid || s == Newer }

// File describes a file in a backup directory. Unknown values are zero.
type File struct {
	Path      string `json:"file"`
	ClusterID string `json:"cluster_id"`
	Wall      string `json:"wall"` // time of the last entry, RFC 3339
	Index     uint64 `json:"index,string"`
	Domain    uint16 `json:"domain"`
	Size      int64  `json:"size,string"` // bytes
	Status    Status `json:"status"`
	Problem   string `json:"problem"` // empty if the file is valid
}

// List verifies the files in dir and returns them by name. List omits directories, hidden files
// and unfinished downloads.
func List(ctx context.Context, dir string) ([]File, error) {
	return list(ctx, dir, func(entry fs.DirEntry) bool {
		return !entry.IsDir() && !strings.HasPrefix(entry.Name(), ".") && !strings.HasSuffix(entry.Name(), partialSuffix)
	})
}

func list(ctx context.Context, dir string, include func(fs.DirEntry) bool) ([]File, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, fmt.Errorf("failed to list backups: %w", files.Explain(err))
	}
	found := []File{}
	for _, entry := range entries {
		if !include(entry) {
			continue
		}
		file, err := Check(ctx, filepath.Join(dir, entry.Name()))
		if ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}
		if !errors.Is(err, fs.ErrNotExist) { // another run may have deleted the file
			found = append(found, file)
		}
	}
	return found, nil
}

// Check verifies one file, and returns an error unless the file is valid. The description is set
// in both cases.
func Check(ctx context.Context, path string) (File, error) {
	file := File{Path: path, Status: Unreadable}
	err := file.verify(ctx)
	if err != nil {
		file.Problem = err.Error()
	}
	return file, err
}

func (file *File) verify(ctx context.Context) error {
	info, err := os.Stat(file.Path)
	if err != nil {
		return files.Explain(err)
	}
	if !info.Mode().IsRegular() { // opening a named pipe would block
		file.Status = Foreign
		return fmt.Errorf("%s is not a regular file", file.Path)
	}
	file.Size = info.Size()
	f, err := os.Open(file.Path)
	if err != nil {
		return files.Explain(err)
	}
	defer f.Close()
	r := bufio.NewReader(f)
	head, err := r.Peek(len(snapshotMagic))
	if err != nil && !errors.Is(err, io.EOF) {
		return files.Explain(err)
	}
	// A crash can leave a file that is empty or filled with zeros.
	if !bytes.HasPrefix([]byte(snapshotMagic), bytes.TrimRight(head, "\x00")) {
		file.Status = Foreign
		return fmt.Errorf("%s is not a snapshot, or is compressed or encrypted", file.Path)
	}
	s, err := datadir.Verify(ctx, r, file.Path)
	if s != nil {
		file.ClusterID = s.ClusterID
		file.Wall = s.Wall
		file.Index = s.Index
		file.Domain = s.Domain
	}
	switch {
	case err == nil && s.NewerFormat != 0:
		file.Status = Newer
		return fmt.Errorf("snapshot %s: %w", file.Path, &machine.NewerFormatError{Version: s.NewerFormat})
	case err == nil:
		file.Status = Valid
	case errors.Is(err, storage.ErrSnapshotDamaged):
		file.Status = Damaged
	case errors.Is(err, storage.ErrSnapshotVersion), errors.Is(err, machine.ErrSnapshot):
		file.Status = Unsupported
	}
	return err
}

// snapshotMagic begins a snapshot file of any version.
const snapshotMagic = "coordsnp"
