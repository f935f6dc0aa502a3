package snapstore

import (
	"errors"
	"fmt"

	"github.com/coordd/coordd/pkg/raft/storage"
)

// FileError describes an unusable snapshot file and how an operator can fix it.
type FileError struct {
	Path   string // empty for an in-memory snapshot
	Cause  error  // storage.ErrSnapshotDamaged or storage.ErrSnapshotVersion
	Detail error  // the underlying problem
	Advice string // remedy for the operator
}

// Error implements error.
func (e *FileError) Error() string {
	path := e.Path
	if path == "" {
		path = "in memory"
	}
	found := e.Detail.Error()
	if !errors.Is(e.Detail, e.Cause) {
		found = fmt.Sprintf("%v: %v", e.Cause, e.Detail)
	}
	return fmt.Sprintf("snapshot %s: %s (%s)", path, found, e.Advice)
}

// Unwrap returns Cause and Detail.
func (e *FileError) Unwrap() []error { return []error{e.Cause, e.Detail} }

const (
	adviceDamaged = "use an older snapshot or a snapshot from another member"
	// The version determines where the header's checksum is, so damage looks like another version.
	adviceVersion = "use a coordd version that supports this format, such as the version that wrote the snapshot; " +
		"if no newer version wrote it, the file is corrupt: " + adviceDamaged
)

// damaged wraps a verification error in a FileError.
func damaged(path string, err error) error {
	if errors.Is(err, storage.ErrSnapshotVersion) {
		return &FileError{Path: path, Cause: storage.ErrSnapshotVersion, Detail: err, Advice: adviceVersion}
	}
	return &FileError{Path: path, Cause: storage.ErrSnapshotDamaged, Detail: err, Advice: adviceDamaged}
}
