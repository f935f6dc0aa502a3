//go:build e2e || disk || net

package e2e

import (
	"errors"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// fillUp creates a file in dir that leaves leaveMiB MiB free on the file system, and returns its
// path.
func fillUp(dir string, leaveMiB int64) (string, error) {
	f, err := os.Create(filepath.Join(dir, "foreign"))
	if err != nil {
		return "", err
	}
	for range 10 { // a node may consume space between statfs and the allocation
		var fs unix.Statfs_t
		err = errors.Join(f.Truncate(0), unix.Statfs(dir, &fs))
		if size := int64(fs.Bavail)*fs.Bsize - leaveMiB<<20; err == nil && size > 0 {
			err = unix.Fallocate(int(f.Fd()), 0, 0, size)
		}
		if !errors.Is(err, unix.ENOSPC) {
			break
		}
	}
	return f.Name(), errors.Join(err, f.Close())
}
