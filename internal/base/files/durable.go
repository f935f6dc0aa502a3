package files

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
)

// ErrCannotSync matches the error of a directory that never supports a sync, such as an unreadable
// directory or one on some shared folders. A preceding rename has succeeded, but may not be durable.
var ErrCannotSync = errors.New("the directory cannot be synced")

type cannotSyncError struct{ error }

func (e cannotSyncError) Unwrap() error        { return e.error }
func (e cannotSyncError) Is(target error) bool { return target == ErrCannotSync }

// SyncDir makes the entries of a directory durable.
func SyncDir(dir string) error {
	f, err := os.Open(dir)
	if err == nil {
		defer f.Close()
		err = f.Sync()
	}
	if errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.EINVAL) || errors.Is(err, errors.ErrUnsupported) {
		return cannotSyncError{err}
	}
	return err
}

// MakeDir durably creates dir and its missing parents with mode 0700. It removes a directory that
// it could not sync, because a retry would take that directory as durable.
func MakeDir(dir string) error {
	if _, err := os.Lstat(dir); !errors.Is(err, fs.ErrNotExist) {
		return checkIsDir(dir)
	}
	parent := filepath.Dir(dir)
	if err := MakeDir(parent); err != nil {
		return err
	}
	if err := os.Mkdir(dir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	err := SyncDir(parent)
	if errors.Is(err, fs.ErrPermission) { // journaling file systems also commit the entry in this way
		err = SyncDir(dir)
	}
	if err != nil {
		return errors.Join(err, os.Remove(dir))
	}
	return nil
}

func checkIsDir(path string) error {
	info, err := os.Stat(path)
	if err == nil && !info.IsDir() {
		return &fs.PathError{Op: "mkdir", Path: path, Err: syscall.ENOTDIR}
	}
	return err
}

// Rename durably renames a synced file or directory within its directory. After an error, the
// file may have either name.
func Rename(from, to string) error {
	if err := os.Rename(from, to); err != nil {
		return err
	}
	return SyncDir(filepath.Dir(to))
}

// Commit syncs and closes a temporary file, and durably renames it to path. Closing precedes the
// rename, because network file systems may report a failed write only then.
func Commit(f *os.File, path string) error {
	if err := errors.Join(f.Sync(), f.Close()); err != nil {
		return err
	}
	return Rename(f.Name(), path)
}

// WriteFile atomically and durably creates or replaces a file. The umask does not apply to mode.
// The temporary file is hidden and has a unique name, so concurrent writers are safe.
func WriteFile(path string, content []byte, mode fs.FileMode) error {
	f, err := os.CreateTemp(filepath.Dir(path), "."+strings.TrimPrefix(filepath.Base(path), ".")+".*")
	if err != nil {
		return err
	}
	return fillAndCommit(f, path, func(f *os.File) error {
		if _, err := f.Write(content); err != nil {
			return err
		}
		return f.Chmod(mode)
	})
}

// Replace is like WriteFile with mode 0600, for a file that fill writes in a directory that the
// caller has locked. The temporary file is path.new, so a retry reuses the file that a crash left.
func Replace(path string, fill func(*os.File) error) error {
	f, err := os.OpenFile(path+".new", os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	return fillAndCommit(f, path, fill)
}

// fillAndCommit deletes the temporary file after a failure.
func fillAndCommit(f *os.File, path string, fill func(*os.File) error) error {
	err := fill(f)
	if err != nil {
		err = errors.Join(err, f.Close())
	} else {
		err = Commit(f, path)
	}
	if err == nil {
		return nil
	}
	if removeErr := os.Remove(f.Name()); !errors.Is(removeErr, fs.ErrNotExist) {
		return errors.Join(err, removeErr)
	}
	return err
}
