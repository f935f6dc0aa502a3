package files

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// reservedInodes exceeds the number of files that a log creates between two checks.
const reservedInodes = 16

// UsableBytes is like FreeBytes for a program that needs several new files. It returns 0 if the file
// system has almost no free inodes.
func UsableBytes(dir string) (uint64, error) {
	var stat unix.Statfs_t
	if err := unix.Statfs(dir, &stat); err != nil || lacksInodes(dir, &stat) {
		return 0, err
	}
	return availableBytes(&stat), nil
}

func lacksInodes(dir string, stat *unix.Statfs_t) bool {
	if stat.Files == 0 || stat.Ffree >= reservedInodes { // Btrfs has no limit
		return false
	}
	if stat.Ffree > 0 {
		return true
	}
	// A network file system can report 0 for an unknown number.
	for range reservedInodes {
		f, err := os.OpenFile(dir, unix.O_TMPFILE|os.O_WRONLY, 0o600)
		if err != nil {
			return errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT)
		}
		defer f.Close()
	}
	return false
}
