package memberfiles

import (
	"errors"
	"io/fs"
	"path/filepath"
)

// FreeBytes returns the space for a member's log, given a function that measures one file system.
// Badger's directory can be on another one than dir.
func FreeBytes[N int64 | uint64](dir string, measure func(dir string) (N, error)) (N, error) {
	free, err := measure(dir)
	if err != nil {
		return 0, err
	}
	inBadger, err := measure(filepath.Join(dir, "badger"))
	if errors.Is(err, fs.ErrNotExist) {
		return free, nil
	}
	return min(free, inBadger), err
}
