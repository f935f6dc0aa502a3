package files

import (
	"testing"

	"golang.org/x/sys/unix"
)

// The disk suite covers a file system that really has no inode.
func TestLacksInodes(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		stat unix.Statfs_t
		want bool
	}{
		"enough":         {unix.Statfs_t{Files: 100, Ffree: reservedInodes}, false},
		"too few":        {unix.Statfs_t{Files: 100, Ffree: reservedInodes - 1}, true},
		"no limit":       {unix.Statfs_t{}, false},
		"unknown number": {unix.Statfs_t{Files: 100}, false},
	} {
		if got := lacksInodes(t.TempDir(), &c.stat); got != c.want {
			t.Errorf("%s: lacksInodes returned %v, want %v", name, got, c.want)
		}
	}
}
