package files

import (
	"cmp"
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
	Err    error // original error
	Cause  string
	Remedy string
	// Transient reports that the error may be transient, as when a disk is mounted late.
	Transient bool
	// Denied reports a permission error, even if Err has only the text of one.
	Denied bool

	withoutDir bool // the explanation was built without a directory
}

// Error implements error.
func (e *Error) Error() string { return e.Cause + " (" + e.Remedy + ")" }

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
	if err == nil || errors.As(err, &e) && (dir == "" || !e.withoutDir) {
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
	e, subject := &Error{Err: err}, path
	switch no {
	case syscall.EACCES, syscall.EPERM:
		e.Denied = true
		e.Cause, e.Remedy = explainDenied(dir, path)
		e.withoutDir = dir == ""
	case syscall.EROFS:
		e.Cause = "the file system of " + subject + " is mounted read-only"
		e.Remedy = "remount it read-write; if the kernel made it read-only after an error, check dmesg and the disk first"
	case syscall.EMFILE:
		e.Cause = "this process has too many open files"
		e.Remedy = "raise the limit with LimitNOFILE= in the systemd unit or `ulimit -n`, then restart"
	case syscall.ENFILE:
		e.Cause = "the system has too many open files"
		e.Remedy = "stop the processes that hold them or raise fs.file-max, then restart"
		e.Transient = true
	case syscall.ENOSPC:
		e.Cause = "no space left for " + subject
		e.Remedy = "free up space or inodes as shown by `df` and `df -i`, then restart"
		e.Transient = true
	case syscall.EDQUOT:
		e.Cause = "this user's disk quota for " + subject + " is exhausted"
		e.Remedy = "free up space or raise the quota, then restart"
		e.Transient = true
	case syscall.EIO:
		e.Cause = "the disk that holds " + subject + " reported an input/output error"
		e.Remedy = "check dmesg, the disk and its connection; the data may be intact, so copy it before any repair"
		e.Transient = true
	case syscall.ENOMEM:
		e.Cause = "out of memory while opening " + subject
		e.Remedy = "free up memory or raise the memory limit of the process, then restart"
		e.Transient = true
	case syscall.ESTALE, syscall.ETIMEDOUT, syscall.ENOTCONN, syscall.EHOSTDOWN, syscall.EHOSTUNREACH,
		syscall.ENXIO, syscall.ENODEV:
		e.Cause = "the file system of " + subject + " is not responding"
		e.Remedy = "check its server or device, remount it, then restart"
		e.Transient = true
	case syscall.ENOLCK:
		e.Cause = "the file system of " + subject + " cannot provide file locks"
		e.Remedy = "check the lock service on its server, or use a local disk"
		e.Transient = true
	case syscall.ENOENT:
		link, target := danglingAt(path)
		if link == "" {
			return nil
		}
		e.Cause = fmt.Sprintf("%s is a symlink to %s, which does not exist", link, target)
		e.Remedy = "if the target is on a separate disk, mount it, then restart"
		e.Transient = true
	default:
		return nil
	}
	return e
}

// CheckDirectoryOf returns an error with the cause and the remedy if the directory of a new file is
// missing.
func CheckDirectoryOf(path string) error {
	dir, _ := filepath.Split(path) // Dir would resolve .. without regard to symlinks
	if dir == "" {
		return nil
	}
	_, err := os.Stat(dir) // the trailing separator requires a directory
	dir = filepath.Clean(dir)
	if errors.Is(err, syscall.ENOTDIR) {
		return &Error{Err: err, Cause: dir + " is not a directory", Remedy: "choose another path"}
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if e := ExplainIn("", &fs.PathError{Op: "stat", Path: dir, Err: syscall.ENOENT}); e != nil {
		return e
	}
	e := &Error{Err: err, Cause: "the directory " + dir + " does not exist", Remedy: "create it, or choose another path"}
	if found, _ := FindShellSyntax(dir); found != nil {
		e.Remedy = "the path contains " + found.Describe() + ": write the full path"
	}
	return cmp.Or[error](NotMounted(dir), e)
}

// knownErrnos lists the errors that are also matched by message. No message may be a substring of a
// later entry's message.
var knownErrnos = []syscall.Errno{
	syscall.EACCES, syscall.EPERM, syscall.EROFS, syscall.ENFILE, syscall.EMFILE, syscall.ENOSPC,
	syscall.EDQUOT, syscall.EIO, syscall.ENOMEM, syscall.ESTALE, syscall.ENOTCONN, syscall.ENOLCK,
}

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
