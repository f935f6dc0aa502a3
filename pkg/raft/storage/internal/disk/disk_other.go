//go:build !linux

package disk

import (
	"errors"
	"math"
	"os"
)

// On platforms other than Linux, the daemon is for development and evaluation only (see
// docs/install.md). It does not check free space and always uses a full sync.

// SyncData makes a file's contents durable.
func SyncData(f *os.File) error { return f.Sync() }

// FreeBytes reports unlimited space on this platform.
func FreeBytes(string) (int64, error) { return math.MaxInt64, nil }

// Allocate is not supported on this platform.
func Allocate(*os.File, int64) error { return errors.ErrUnsupported }

// UsedBytes returns the file's size.
func UsedBytes(info os.FileInfo) int64 { return info.Size() }

// StartWriting is a no-op on this platform.
func StartWriting(*os.File, int64, int64) error { return nil }

// WaitWritten syncs the whole file on this platform.
func WaitWritten(f *os.File, _, _ int64) error { return f.Sync() }

// OpenDirect opens a file for buffered writes, which the caller must sync.
func OpenDirect(path string) (f *os.File, direct bool, err error) {
	f, err = os.OpenFile(path, os.O_RDWR, 0)
	return f, false, err
}

// DropMappedPages is a no-op on this platform.
func DropMappedPages([]byte) error { return nil }
