package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/coordd/coordd/internal/base/files"
	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/pkg/raft/storage/badgerlog"
)

// A new data directory is staged inside its target, because the target may be a mount point, which
// cannot be renamed. A leftover staging directory marks an interrupted operation and prevents the
// node from starting.
const (
	unfinishedRestore = "unfinished-restore"
	unfinishedRecover = "unfinished-recover"
	backupPrefix      = "before-recover-"
	// sidecarFile is the hard-state file. A directory cannot be opened without it, so it is moved
	// out first and moved in last.
	sidecarFile = "sidecar"
)

// CheckFinished returns an error if dir holds an interrupted restore or recovery.
func CheckFinished(dir string) error {
	for name, description := range map[string]string{
		unfinishedRestore: "`coordd snapshot restore` was interrupted: run the command again",
		unfinishedRecover: "`coordd member recover` was interrupted: run the command again to resume",
	} {
		found, err := exists(filepath.Join(dir, name))
		if err != nil {
			return explainUnreadable(dir, err)
		}
		if found {
			return config.Errorf("data-dir", "%s contains %s: %s", dir, name, description)
		}
	}
	return nil
}

// explainUnreadable prefers the error of the log, which has the remedy and the exit code for an
// inaccessible directory.
func explainUnreadable(dir string, err error) error {
	if _, logErr := badgerlog.Identify(dir); logErr != nil && !errors.Is(logErr, badgerlog.ErrNoDirectory) {
		return logErr
	}
	return fmt.Errorf("failed to check %s for an interrupted restore or recovery: %w", dir, files.Explain(err))
}

// exists reports whether path exists, or returns an error if that is unknown.
func exists(path string) (bool, error) {
	_, err := os.Lstat(path)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) {
		return false, nil
	}
	return err == nil, err
}

// belongsToVolume reports whether a name can appear on an unused volume, as lost+found, .snapshot
// and .zfs do. A starting node ignores the same names.
func belongsToVolume(name string) bool { return name == "lost+found" || strings.HasPrefix(name, ".") }

// listDir returns the names in dir, omitting any name that matches keep.
func listDir(dir string, keep func(string) bool) (out []string, err error) {
	found, err := os.ReadDir(dir)
	for _, f := range found {
		if keep == nil || !keep(f.Name()) {
			out = append(out, f.Name())
		}
	}
	return out, err
}

// moveIn moves the contents of a staged directory into place. The hard-state file moves last, so
// that a crash never leaves a partial directory that can be opened.
func moveIn(from, to string) error {
	list, err := listDir(from, nil)
	if err != nil {
		return err
	}
	slices.SortFunc(list, func(a, b string) int { return sidecarRank(a) - sidecarRank(b) })
	return move(list, from, to)
}

// moveOut moves the contents of dir into a backup directory inside it, hard-state file first.
func moveOut(dir, backup string) error {
	list, err := listDir(dir, func(n string) bool {
		return n == unfinishedRecover || strings.HasPrefix(n, backupPrefix) || belongsToVolume(n)
	})
	if err != nil {
		return err
	}
	slices.SortFunc(list, func(a, b string) int { return sidecarRank(b) - sidecarRank(a) })
	return move(list, dir, backup)
}

func sidecarRank(name string) int {
	if name == sidecarFile {
		return 1
	}
	return 0
}

// move renames the files in order, and syncs both directories.
func move(list []string, from, to string) error {
	for _, n := range list {
		if n == sidecarFile { // sync before and after moving the hard-state file
			if err := syncBoth(from, to); err != nil {
				return err
			}
		}
		err := os.Rename(filepath.Join(from, n), filepath.Join(to, n))
		if errors.Is(err, syscall.EBUSY) {
			return fmt.Errorf("failed to move %s: %w; unmount %s and run the command again",
				n, err, filepath.Join(from, n))
		}
		if err != nil {
			return fmt.Errorf("failed to move %s: %w", n, err)
		}
	}
	return syncBoth(from, to)
}

func syncBoth(a, b string) error {
	if err := files.SyncDir(a); err != nil {
		return err
	}
	return files.SyncDir(b)
}
