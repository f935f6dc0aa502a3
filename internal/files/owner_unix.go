//go:build unix

package files

import (
	"io/fs"
	"syscall"

	"golang.org/x/sys/unix"
)

// canModify reports whether this process can create files in dir.
func canModify(dir string) bool {
	return unix.Faccessat(unix.AT_FDCWD, dir, unix.W_OK|unix.X_OK, unix.AT_EACCESS) == nil
}

// ownerOf returns the UID of a file's owner.
func ownerOf(info fs.FileInfo) (int, bool) {
	if info == nil {
		return 0, false
	}
	s, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return 0, false
	}
	return int(s.Uid), true
}

// groupOf returns the GID of a file's group.
func groupOf(info fs.FileInfo) (int, bool) {
	s, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return 0, false
	}
	return int(s.Gid), true
}
