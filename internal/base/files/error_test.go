package files

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

func TestFileAccessErrorsAreExplained(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	file := filepath.Join(dir, "file")
	for no, want := range map[syscall.Errno]string{
		syscall.EROFS: "mounted read-only", syscall.EMFILE: "LimitNOFILE", syscall.ENFILE: "fs.file-max", syscall.ENOSPC: "free up space", syscall.EDQUOT: "quota",
		syscall.EIO: "dmesg", syscall.ENOMEM: "memory", syscall.ESTALE: "remount it", syscall.ENOLCK: "lock", syscall.EACCES: "user",
	} {
		known := fmt.Errorf("opening: %w", &fs.PathError{Op: "open", Path: file, Err: no})
		// A library may keep only the text.
		for _, err := range []error{known, errors.New(known.Error())} {
			got := Explain(err)
			if e := ExplainIn(dir, err); e == nil || !strings.Contains(e.Error(), want) || !errors.Is(e, err) {
				t.Errorf("%v: %v", err, e)
			}
			if errors.Is(err, no) && !strings.Contains(got.Error(), want) {
				t.Errorf("%v: %v", err, got)
			}
		}
	}
	for _, err := range []error{nil, errors.New("bad checksum"), &fs.PathError{Op: "open", Path: file, Err: syscall.ENOENT}} {
		if e := ExplainIn(dir, err); e != nil || Explain(err) != err {
			t.Errorf("%v is explained: %v", err, e)
		}
	}
}

func TestSymlinkToUnmountedTarget(t *testing.T) {
	t.Parallel()
	link := filepath.Join(t.TempDir(), "data")
	if err := os.Symlink("/nowhere/disk", link); err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{link, filepath.Join(link, "badger", "MANIFEST")} {
		_, err := os.ReadFile(path)
		if e := ExplainIn("", err); e == nil || !e.Transient || !strings.Contains(e.Error(), link+" is a symlink to /nowhere/disk, which does not exist") {
			t.Errorf("%s: %v", path, e)
		}
	}
}

func TestPermissionErrorNamesUserAndRemedy(t *testing.T) {
	t.Parallel()
	const dir = "/data/n1"
	for want, o := range map[string]accessDenial{
		"runs as user 7 and cannot read /data/n1/journal, which is owned by user 0|chown -R 7 /data/n1":                                          {me: 7, path: dir + "/journal", dir: dir, dirOwner: 7},
		"runs as user 7 and cannot write /data/n1/journal, which is owned by user 0|chown -R 7 /data/n1":                                         {me: 7, path: dir + "/journal", readable: true, dir: dir, dirOwner: 7},
		"cannot write to /data/n1/badger, which is owned by user 0|chown -R 7 /data/n1":                                                          {me: 7, path: dir + "/badger", mode: fs.ModeDir | 0o755, readable: true, dir: dir, dirOwner: 7},
		"cannot access /data/n1, which is owned by user 0|chown -R 7 /data/n1; or run as user 0":                                                 {me: 7, path: dir, mode: fs.ModeDir, dir: dir},
		"cannot access /data/n1, which is owned by user 9|run as user 9; or, if that user no longer needs the directory, chown -R 7 /data/n1":    {me: 7, owner: 9, path: dir, mode: fs.ModeDir, dir: dir, dirOwner: 9},
		"which is owned by user 7 and has mode 0400|chmod -R u+rwX /data/n1":                                                                     {me: 7, owner: 7, path: dir + "/journal", mode: 0o400, readable: true, dir: dir, dirOwner: 7},
		"which is owned by user 7 and has mode 0200|chmod u+r /etc/key":                                                                          {me: 7, owner: 7, path: "/etc/key", mode: 0o200},
		"although its owner and mode allow it|check for other restrictions":                                                                      {me: 0, owner: 9, path: "/etc/key", mode: 0o600},
		"cannot write to /data, which is owned by user 0|choose a writable directory, or create this one as root: install -d -m 700 -o 7 " + dir: {me: 7, path: "/data", mode: fs.ModeDir | 0o755, missing: dir, dir: dir},
		"cannot read /etc/key, which is owned by user 0|run as user 0, or use a copy owned by user 7":                                            {me: 7, path: "/etc/key", mode: 0o600},
		"cannot access /home/a, which is owned by user 9|choose a location that user 7 can access, or run as user 9":                             {me: 7, owner: 9, path: "/home/a", mode: fs.ModeDir | 0o700},
	} {
		why, do := o.explain()
		wantWhy, wantDo, _ := strings.Cut(want, "|")
		if !strings.Contains(why, wantWhy) || !strings.HasPrefix(do, wantDo) {
			t.Errorf("%s (%s)\nwant %s", why, do, want)
		}
	}
}
