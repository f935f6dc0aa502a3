package files

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// firstInaccessible returns the first path under dir that this process cannot read and write, or
// dir if it finds none.
func firstInaccessible(dir string) string {
	found := dir
	_ = filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || (d.Type().IsRegular() || d.IsDir()) && CheckWritable(path) != nil {
			found = path
			return fs.SkipAll
		}
		return nil
	})
	return found
}

// CheckWritable returns an error unless this process can read and write a file, or create files in a
// directory. CheckWritable changes nothing.
func CheckWritable(path string) error {
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	if info.IsDir() {
		return checkModify(path)
	}
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	return f.Close()
}

func canOpen(path string, flag int) bool {
	f, err := os.OpenFile(path, flag, 0)
	if err != nil {
		return false
	}
	_ = f.Close() // nothing was written
	return true
}

// accessDenial describes a permission error.
type accessDenial struct {
	me, owner int    // UIDs of the process and of the owner of path
	path      string // the inaccessible file or directory
	mode      fs.FileMode
	readable  bool
	missing   string // the path being created; empty if it exists
	dir       string // directory that one user should own entirely; empty for a single file
	dirOwner  int
}

// explainDenied returns the cause and the remedy of a permission error, based on ownership.
func explainDenied(dir, path string) (cause, remedy string) {
	o := accessDenial{me: os.Geteuid(), dir: dir}
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		o.missing = path
	}
	for err != nil && path != filepath.Dir(path) {
		path = filepath.Dir(path)
		info, err = os.Stat(path)
	}
	var known bool
	if o.owner, known = ownerOf(info); err != nil || !known {
		return "this process cannot access " + path, "give the user that runs the process read and write access"
	}
	o.path = path
	o.mode = info.Mode()
	o.readable = !info.Mode().IsRegular() && !info.IsDir() || canOpen(path, os.O_RDONLY)
	if top, err := os.Stat(dir); dir != "" && err == nil {
		o.dirOwner, _ = ownerOf(top)
	}
	return o.explain()
}

// explain returns the cause and the remedy. It suggests chown only within the data directory, never
// for a file that may rightly belong to another user.
func (o *accessDenial) explain() (cause, remedy string) {
	verb, bits := "write", "w"
	switch {
	case o.mode.IsDir() && (o.missing != "" || o.readable):
		verb, bits = "write to", "rwx"
	case o.mode.IsDir():
		verb, bits = "access", "rwx"
	case !o.readable:
		verb, bits = "read", "r"
	}
	need := map[string]fs.FileMode{"w": 0o200, "r": 0o400, "rwx": 0o700}[bits]
	cause = fmt.Sprintf("this process runs as user %d and cannot %s %s, which is owned by user %d",
		o.me, verb, o.path, o.owner)
	inside := o.dir != "" && within(o.path, o.dir)
	switch {
	case o.owner == o.me && o.mode&need != need && inside:
		return fmt.Sprintf("%s and has mode %04o", cause, o.mode.Perm()), "chmod -R u+rwX " + o.dir
	case o.owner == o.me && o.mode&need != need:
		return fmt.Sprintf("%s and has mode %04o", cause, o.mode.Perm()), "chmod u+" + bits + " " + o.path
	case o.owner == o.me || o.me == 0:
		return cause + ", although its owner and mode allow it", "check for other restrictions: " +
			"ReadWritePaths= or similar in the systemd unit, a security module (AppArmor, SELinux), " +
			"file attributes (lsattr), or the file server"
	case inside && o.dirOwner == o.me:
		return cause, fmt.Sprintf("chown -R %d %s", o.me, o.dir)
	case inside && o.dirOwner == 0: // usually after a start with sudo
		return cause, fmt.Sprintf("chown -R %d %s; or run as user 0 to keep the current owner", o.me, o.dir)
	case inside:
		return cause, fmt.Sprintf("run as user %d; or, if that user no longer needs the directory, chown -R %d %s",
			o.dirOwner, o.me, o.dir)
	case o.missing != "" && o.dir != "":
		return cause, fmt.Sprintf(
			"choose a writable directory, or create this one as root: install -d -m 700 -o %d %s", o.me, o.dir)
	case o.mode.IsDir():
		return cause, fmt.Sprintf("choose a location that user %d can access, or run as user %d", o.me, o.owner)
	}
	return cause, fmt.Sprintf("run as user %d, or use a copy owned by user %d", o.owner, o.me)
}

func within(path, dir string) bool {
	rel, err := filepath.Rel(dir, path)
	return err == nil && filepath.IsLocal(rel)
}
