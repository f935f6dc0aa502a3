package disk

import (
	"errors"
	"os"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/coordd/coordd/internal/base/files"
)

// SyncData makes a file's contents durable without syncing its timestamps.
func SyncData(f *os.File) error {
	for {
		if err := unix.Fdatasync(int(f.Fd())); !errors.Is(err, unix.EINTR) {
			return err
		}
	}
}

// FreeBytes returns the space for new files in dir, which is 0 without free inodes.
func FreeBytes(dir string) (int64, error) {
	free, err := files.UsableBytes(dir)
	return int64(free), os.NewSyscallError("statfs", err)
}

// Allocate preallocates the first n bytes of f. It returns errors.ErrUnsupported if the file system
// does not support preallocation.
func Allocate(f *os.File, n int64) error {
	err := unix.Fallocate(int(f.Fd()), 0, 0, n)
	if errors.Is(err, unix.EOPNOTSUPP) || errors.Is(err, unix.ENOSYS) {
		return errors.ErrUnsupported
	}
	return os.NewSyscallError("fallocate", err)
}

// UsedBytes returns the disk usage of a file. Badger's files are sparse, so their size overstates
// it.
func UsedBytes(info os.FileInfo) int64 {
	if s, ok := info.Sys().(*syscall.Stat_t); ok {
		return s.Blocks * 512
	}
	return info.Size()
}

// StartWriting starts asynchronous writeback of n bytes of f at offset off.
func StartWriting(f *os.File, off, n int64) error {
	return writeback(f, off, n, unix.SYNC_FILE_RANGE_WRITE)
}

// WaitWritten waits for the writeback started by StartWriting. It is not a sync: it neither
// persists the file size nor flushes the disk cache. Calling it shortens the final sync of f. On a
// journaling file system, it also speeds up syncs of other files, which would otherwise queue
// behind that final sync.
func WaitWritten(f *os.File, off, n int64) error {
	return writeback(f, off, n,
		unix.SYNC_FILE_RANGE_WAIT_BEFORE|unix.SYNC_FILE_RANGE_WRITE|unix.SYNC_FILE_RANGE_WAIT_AFTER)
}

// writeback calls sync_file_range. It must return I/O errors, because the kernel reports each error
// only once and a later sync would succeed.
func writeback(f *os.File, off, n int64, flags int) error {
	for {
		err := unix.SyncFileRange(int(f.Fd()), off, n, flags)
		switch {
		case errors.Is(err, unix.EINTR):
			continue
		case errors.Is(err, unix.ENOSYS), errors.Is(err, unix.EOPNOTSUPP), errors.Is(err, unix.EINVAL),
			errors.Is(err, unix.ESPIPE):
			return nil // writeback is only a hint
		}
		return os.NewSyscallError("sync_file_range", err)
	}
}

// OpenDirect opens a file for writes that bypass the page cache and are durable on return. If the
// file system does not support this, direct is false and each write must be followed by SyncData.
// Offsets and lengths must be multiples of 4 KiB, and buffers must come from Aligned.
func OpenDirect(path string) (f *os.File, direct bool, err error) {
	f, err = os.OpenFile(path, os.O_RDWR|unix.O_DIRECT|unix.O_DSYNC, 0)
	if err == nil {
		var s unix.Statx_t
		if unix.Statx(int(f.Fd()), "", unix.AT_EMPTY_PATH, unix.STATX_DIOALIGN, &s) != nil ||
			s.Mask&unix.STATX_DIOALIGN == 0 {
			return f, true, nil // support is unknown until the first write
		}
		if s.Dio_offset_align > 0 && s.Dio_offset_align <= blockBytes && s.Dio_mem_align <= blockBytes {
			return f, true, nil
		}
		if err := f.Close(); err != nil {
			return nil, false, err
		}
	} else if !errors.Is(err, unix.EINVAL) {
		return nil, false, err
	}
	f, err = os.OpenFile(path, os.O_RDWR, 0)
	return f, false, err
}

// DropMappedPages removes the pages of a shared file mapping from this process in one step. Their
// contents stay in the page cache. The call does nothing if the process has locked its memory.
func DropMappedPages(mapping []byte) error {
	if err := unix.Madvise(mapping, unix.MADV_DONTNEED); !errors.Is(err, unix.EINVAL) {
		return os.NewSyscallError("madvise", err)
	}
	return nil
}
