//go:build unix

package badgerlog

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/coordd/coordd/pkg/raft/storage"
	"github.com/coordd/coordd/pkg/raft/storage/storagetest"
)

// pidOnFull simulates writing the PID on a disk that is full until the ballast is deleted.
func pidOnFull(f *os.File) error {
	if have, err := exists(filepath.Join(filepath.Dir(f.Name()), ballastName)); have || err != nil {
		return &os.PathError{Op: "write", Path: f.Name(), Err: syscall.ENOSPC}
	}
	return writePID(f)
}

func TestOpenOnFullDisk(t *testing.T) {
	t.Parallel()
	opt := testOptions(t, t.TempDir())
	opt.BallastBytes = 4 << 20
	ballast, lock := filepath.Join(opt.Dir, ballastName), filepath.Join(opt.Dir, lockName)
	opt.freeBytes = func(string) (int64, error) { return 1 << 40, nil }
	l := mustOpen(t, opt)
	es := storagetest.Entries(1, 1, 1, 100)
	storagetest.Append(t, l, hs(1, 1, 0), es...)
	l.Close()

	opt.freeBytes = func(string) (int64, error) {
		if have, err := exists(ballast); have || err != nil {
			return 0, err
		}
		return opt.BallastBytes, nil
	}
	l, err := open(opt, pidOnFull)
	must(t, err)
	defer l.Close()
	storagetest.Want(t, l, es)
	if b, err := os.ReadFile(lock); err != nil || strings.TrimSpace(string(b)) != strconv.Itoa(os.Getpid()) {
		t.Errorf("lock file contains %q (%v), want this process's PID", b, err)
	}
}

func TestDirectoryReadOnlyIsRejected(t *testing.T) {
	t.Parallel()
	for _, cause := range []error{syscall.EROFS, syscall.EACCES, syscall.EPERM} {
		opt := testOptions(t, t.TempDir())
		_, err := open(opt, func(f *os.File) error { return &os.PathError{Op: "write", Path: f.Name(), Err: cause} })
		var rejected *RefusedError
		if !errors.As(err, &rejected) || !errors.Is(err, ErrNotWritable) || rejected.Dir != opt.Dir || rejected.Advice == "" {
			t.Errorf("%v: got %v, want a RefusedError with advice", cause, err)
			continue
		}
		if !strings.Contains(err.Error(), filepath.Join(opt.Dir, lockName)) {
			t.Errorf("error does not name the lock file: %v", err)
		}
	}
}

func TestDirLockWithoutSpaceForPID(t *testing.T) {
	t.Parallel()
	opt := testOptions(t, t.TempDir())
	full := func(*os.File) error { return syscall.ENOSPC }
	must(t, os.WriteFile(filepath.Join(opt.Dir, lockName), []byte("1\n"), 0o600))
	l, err := open(opt, full)
	must(t, err)
	defer l.Close()
	// The lock works without a PID, and the error names no process.
	if _, err := Open(opt); !errors.Is(err, ErrInUse) || !strings.Contains(err.Error(), "unknown process ID") {
		t.Errorf("a second time: %v", err)
	}
	other := testOptions(t, t.TempDir())
	if _, err := open(other, func(*os.File) error { return syscall.EIO }); !errors.Is(err, syscall.EIO) || errors.Is(err, storage.ErrNoSpace) {
		t.Errorf("with a failing disk: %v", err)
	}
}

// TestDirLockIsReleasedDespiteInheritedDescriptor closes a log while a duplicate of its lock
// descriptor is open, as in a child process between fork and exec.
func TestDirLockIsReleasedDespiteInheritedDescriptor(t *testing.T) {
	t.Parallel()
	opt := testOptions(t, t.TempDir())
	l := mustOpen(t, opt)
	fd, err := syscall.Dup(int(l.dirLock.f.Fd()))
	must(t, err)
	defer syscall.Close(fd)
	must(t, l.Close())
	o, err := lockDirectory(opt.Dir, writePID)
	must(t, err)
	if err := o.release(); err != nil {
		t.Error(err)
	}
}
