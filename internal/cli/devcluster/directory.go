package devcluster

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/coordd/coordd/internal/base/files"
)

const (
	tempPattern = "coordd-dev-*"
	lockName    = "dev.lock"
)

// openDirectory prepares the data directory and locks it. The returned function unlocks it, and
// removes it if it is temporary.
func openDirectory(dataDir string) (dir string, cleanUp func() error, err error) {
	if dataDir == "" {
		sweepTemporary()
		if dir, err = os.MkdirTemp("", tempPattern); err != nil {
			return "", nil, fmt.Errorf("failed to create a temporary data directory: %w", err)
		}
	} else {
		if dir, err = filepath.Abs(dataDir); err != nil {
			return "", nil, fmt.Errorf("invalid data directory: %w", err)
		}
		if err = files.MakeDir(dir); err != nil {
			return "", nil, fmt.Errorf("failed to create the data directory: %w", err)
		}
	}
	lock, err := lockDirectory(dir)
	if err != nil {
		return "", nil, err
	}
	return dir, func() error {
		var errs []error
		if dataDir == "" {
			errs = append(errs, os.RemoveAll(dir))
		} else if err := os.Remove(filepath.Join(dir, "dev.json")); err != nil && !errors.Is(err, os.ErrNotExist) {
			errs = append(errs, err)
		}
		return errors.Join(append(errs, lock.Close())...)
	}, nil
}

// lockDirectory prevents another `coordd dev` from using dir. The lock is released when the process
// exits.
func lockDirectory(dir string) (*os.File, error) {
	path := filepath.Join(dir, lockName)
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, fmt.Errorf("failed to lock the data directory: %w", err)
	}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		owner, _ := os.ReadFile(path) // the PID is used only in the error message
		_ = f.Close()
		return nil, fmt.Errorf("%s is in use by another coordd dev (process %s)",
			dir, cmp.Or(strings.TrimSpace(string(owner)), "-"))
	}
	if err := f.Truncate(0); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	if _, err := fmt.Fprintln(f, os.Getpid()); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// sweepTemporary removes temporary directories left behind by killed runs.
func sweepTemporary() {
	dirs, err := filepath.Glob(filepath.Join(os.TempDir(), tempPattern))
	if err != nil {
		return
	}
	for _, dir := range dirs {
		info, err := os.Lstat(filepath.Join(dir, lockName))
		if err != nil || time.Since(info.ModTime()) < time.Minute {
			continue // not created by dev, or still being set up
		}
		f, err := os.OpenFile(filepath.Join(dir, lockName), os.O_RDWR, 0)
		if err != nil {
			continue
		}
		if unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB) == nil {
			_ = os.RemoveAll(dir) // best effort
		}
		_ = f.Close()
	}
}
