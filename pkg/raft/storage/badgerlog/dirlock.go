package badgerlog

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/coordd/coordd/pkg/raft/storage/ledger"
)

const lockName = "LOCK"

// dirLock is this process's lock on a data directory. The file lock is authoritative; the PID in
// the file is only used in the error that a second process reports.
type dirLock struct {
	f          *os.File
	writePID   func(*os.File) error
	pidWritten bool // the file contains this process's PID
}

// lockDirectory acquires the directory lock without modifying the file. Call recordPID once the
// directory is accepted and the ballast has made room.
func lockDirectory(dir string, writePID func(*os.File) error) (*dirLock, error) {
	f, err := os.OpenFile(filepath.Join(dir, lockName), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, fmt.Errorf("failed to lock data directory %s: %w", dir, err)
	}
	ok, err := tryLock(f)
	if err != nil {
		f.Close()
		return nil, fmt.Errorf("failed to lock data directory %s: %w", dir, err)
	}
	if !ok {
		defer f.Close()
		return nil, inUse(dir, readPID(f.Name()))
	}
	return &dirLock{f: f, writePID: writePID}, nil
}

// recordPID writes the PID to the lock file. A full disk is not an error.
func (o *dirLock) recordPID() error {
	err := o.writePID(o.f)
	switch {
	case err == nil:
		o.pidWritten = true
	case isFull(err):
		err = o.f.Truncate(0) // an empty file is better than a stale PID
	}
	if err != nil {
		return fmt.Errorf("failed to write process ID to %s: %w", o.f.Name(), err)
	}
	return nil
}

func inUse(dir string, pid int) error {
	detail := "unknown process ID"
	if pid > 0 {
		detail = fmt.Sprintf("process ID %d", pid)
	}
	if pid == os.Getpid() {
		detail += ", the same as this process, so the owner is a node in this program or in another container"
	}
	return ledger.Refuse(dir, ErrInUse,
		"stop that process first, or use a different badgerlog.Options.Dir to run a second node",
		"%s", detail)
}

func writePID(f *os.File) error {
	pid := []byte(strconv.Itoa(os.Getpid()) + "\n")
	if _, err := f.WriteAt(pid, 0); err != nil {
		return err
	}
	return f.Truncate(int64(len(pid)))
}

// readPID returns the PID in a lock file, or 0 if the file does not identify a running process. The
// lock holder may not have written its PID yet.
func readPID(path string) int {
	b, err := os.ReadFile(path)
	if err != nil {
		return 0
	}
	pid, err := strconv.Atoi(strings.TrimSpace(string(b)))
	if err != nil || pid <= 0 || !processAlive(pid) {
		return 0
	}
	return pid
}

// release removes the PID and unlocks the file. It does not delete the file, because two processes could
// then lock different files at the same path. It unlocks explicitly, because closing does not
// release the lock while duplicate descriptors exist, for example in a child process between fork
// and exec.
func (o *dirLock) release() error {
	if o.f == nil {
		return nil
	}
	var err error
	if o.pidWritten {
		err = o.f.Truncate(0)
	}
	err = errors.Join(err, unlock(o.f), o.f.Close())
	o.f = nil
	return err
}
