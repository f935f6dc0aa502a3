//go:build !linux

package files

// UsableBytes is FreeBytes on this platform.
func UsableBytes(dir string) (uint64, error) { return FreeBytes(dir) }
