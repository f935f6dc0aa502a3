//go:build linux || darwin || freebsd

package files

import "golang.org/x/sys/unix"

// FreeBytes returns the space available to unprivileged processes on the file system of dir. The
// error does not name dir.
func FreeBytes(dir string) (uint64, error) {
	var stat unix.Statfs_t
	if err := unix.Statfs(dir, &stat); err != nil {
		return 0, err
	}
	return availableBytes(&stat), nil
}

func availableBytes(stat *unix.Statfs_t) uint64 { return uint64(stat.Bavail) * uint64(stat.Bsize) }
