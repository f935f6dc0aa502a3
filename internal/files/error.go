package files

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
)

// Error is an operating system error with its cause and remedy.
type Error struct {
	Err error  // original error
	Why string // cause
	Do  string // remedy
	// Passes reports that the error may be transient, as when a disk is mounted late.
	Passes bool

	alone bool // the explanation was built without a directory
}

// Error implements error.
func (e *Error) Error() string { return e.Why + " (" + e.Do + ")" }

// Unwrap returns the original error.
func (e *Error) Unwrap() error { return e.Err }

// Explain converts a recognized operating system error into an [Error]. It returns other errors,
// such as those about a file's contents, unchanged.
func Explain(err error) error {
	if e := ExplainIn("", err); e != nil {
		return e
	}
	return err
}

// ExplainIn is like Explain for a file in dir, whose contents should all belong to one user. It
// returns nil for an unrecognized error. Some libraries keep only the text of the original error,
// so ExplainIn also matches errors by text and then searches dir for the affected file.
func ExplainIn(dir string, err error) *Error {
	var e *Error
	if err == nil || errors.As(err, &e) && (dir == "" || !e.alone) {
		return e
	}
	if e != nil {
		err = e.Err
	}
	no, path := errnoOf(dir, err), pathOf(err)
	if path == "" && dir != "" {
		path = dir
		if no == syscall.EACCES || no == syscall.EPERM || no == syscall.EROFS {
			path = firstInaccessible(dir)
		}
	}
	if path == "" && no != syscall.EMFILE && no != syscall.ENFILE { // a network or process error
		return nil
	}
	e, what := &Error{Err: err}, path
	switch no {
	case syscall.EACCES, syscall.EPERM:
		e.Why, e.Do = explainDenied(dir, path)
		e.alone = dir == ""
	case syscall.EROFS:
		e.Why = "the file system of " + what + " is mounted read-only"
		e.Do = "remount it read-write; if the kernel made it read-only after an error, check dmesg and the disk first"
	case syscall.EMFILE:
		e.Why, e.Do = "this process has too many open files", "raise the limit with LimitNOFILE= in the systemd unit or `ulimit -n`, then restart"
	case syscall.ENFILE:
		e.Why, e.Do, e.Passes = "the system has too many open files", "stop the processes that hold them or raise fs.file-max, then restart", true
	case syscall.ENOSPC:
		e.Why, e.Do, e.Passes = "no space left for "+what, "free up space or inodes as shown by `df` and `df -i`, then restart", true
	case syscall.EDQUOT:
		e.Why, e.Do, e.Passes = "this user's disk quota for "+what+" is exhausted", "free up space or raise the quota, then restart", true
	case syscall.EIO:
		e.Why = "the disk that holds " + what + " reported an input/output error"
		e.Do = "check dmesg, the disk and its connection; the data may be intact, so copy it before any repair"
		e.Passes = true
	case syscall.ENOMEM:
		e.Why, e.Do, e.Passes = "out of memory while opening "+what, "free up memory or raise the memory limit of the process, then restart", true
	case syscall.ESTALE, syscall.ETIMEDOUT, syscall.ENOTCONN, syscall.EHOSTDOWN, syscall.EHOSTUNREACH, syscall.ENXIO, syscall.ENODEV:
		e.Why, e.Do, e.Passes = "the file system of "+what+" is not responding", "check its server or device, remount it, then restart", true
	case syscall.ENOLCK:
		e.Why, e.Do, e.Passes = "the file system of "+what+" cannot provide file locks", "check the lock service on its server, or use a local disk", true
	case syscall.ENOENT:
		link, target := danglingAt(path)
		if link == "" {
			return nil
		}
		e.Why, e.Do, e.Passes = fmt.Sprintf("%s is a symlink to %s, which does not exist", link, target), "if the target is on a separate disk, mount it, then restart", true
	default:
		return nil
	}
	return e
}

// knownErrnos lists the errors that are also matched by message. No message may be a substring of a
// later entry's message.
var knownErrnos = []syscall.Errno{syscall.EACCES, syscall.EPERM, syscall.EROFS, syscall.ENFILE, syscall.EMFILE, syscall.ENOSPC, syscall.EDQUOT, syscall.EIO,
	syscall.ENOMEM, syscall.ESTALE, syscall.ENOTCONN, syscall.ENOLCK}

func errnoOf(dir string, err error) (no syscall.Errno) {
	if errors.As(err, &no) {
		return no
	}
	if dir == "" {
		return 0
	}
	for _, no := range knownErrnos {
		if strings.Contains(err.Error(), ": "+no.Error()) {
			return no
		}
	}
	return 0
}

func pathOf(err error) string {
	var path *fs.PathError
	var link *os.LinkError
	switch {
	case errors.As(err, &path) && !strings.HasPrefix(path.Op, "fork"):
		return path.Path
	case errors.As(err, &link):
		return link.New
	}
	return ""
}

// danglingAt returns the dangling symlink at path or at one of its parents, or "" if there is none.
func danglingAt(path string) (link, target string) {
	for p := path; p != ""; p = filepath.Dir(p) {
		if info, err := os.Lstat(p); err == nil {
			if _, err := os.Stat(p); info.Mode()&fs.ModeSymlink != 0 && errors.Is(err, fs.ErrNotExist) {
				target, _ = os.Readlink(p)
				return p, target
			}
			return "", ""
		}
		if p == filepath.Dir(p) {
			break
		}
	}
	return "", ""
}
