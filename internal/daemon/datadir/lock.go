package datadir

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// TryLock acquires an exclusive lock on a file or directory until f is closed. TryLock reports
// false if the lock is held, and returns an error if the file system provides no locks.
func TryLock(f *os.File) (acquired bool, err error) {
	err = unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB)
	if errors.Is(err, unix.EWOULDBLOCK) {
		return false, nil
	}
	return err == nil, os.NewSyscallError("flock", err)
}

// lockDir keeps a restore or recovery from discarding the staged files of a running one. Closing
// the result releases the lock. Some file systems can host a node but cannot lock a directory, so
// lockDir does not require that support.
func lockDir(dir string) (*os.File, error) {
	f, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	if acquired, err := TryLock(f); !acquired && err == nil {
		return nil, errors.Join(fmt.Errorf(
			"%s is in use by another restore or recovery; wait for that command to exit", dir), f.Close())
	}
	return f, nil
}
