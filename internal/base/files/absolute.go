package files

import (
	"fmt"
	"path/filepath"
	"syscall"
)

// MakeAbsolute makes each non-empty path independent of the working directory. Unlike filepath.Abs,
// MakeAbsolute keeps the meaning of ".." after a symbolic link.
func MakeAbsolute(paths ...*string) error {
	for _, path := range paths {
		if *path == "" || filepath.IsAbs(*path) {
			continue
		}
		dir, err := syscall.Getwd() // os.Getwd may return a path with symbolic links
		if err != nil {
			return fmt.Errorf("failed to resolve %s against the working directory: %w", *path, err)
		}
		*path = dir + string(filepath.Separator) + *path
	}
	return nil
}
