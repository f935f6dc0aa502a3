package badgerlog

import (
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/coordd/coordd/internal/test/testenv/crash"
)

// asUser runs f on a thread with another user's ID, if this process is permitted to switch. The
// thread exits when f returns.
func asUser(t *testing.T, uid int, f func()) {
	t.Helper()
	done := make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread() // never unlocked, so the thread is not reused
		if _, _, err := unix.RawSyscall(unix.SYS_SETRESUID, ^uintptr(0), uintptr(uid), ^uintptr(0)); err != 0 {
			t.Error(err)
			return
		}
		f()
	}()
	<-done
}

// Starting once as root, or copying the directory as another user, leaves files that are
// inaccessible but intact.
func TestPermissionErrorIsNotCorruption(t *testing.T) {
	t.Parallel()
	opt, _ := acknowledged(t)
	root, user := os.Geteuid() == 0, os.Geteuid()
	if root {
		user = 65534
	}
	for p := opt.Dir; p != os.TempDir() && p != "/"; p = filepath.Dir(p) {
		must(t, os.Chmod(p, 0o755))
	}
	var all []string
	halfOpen := filepath.Join(opt.Dir, "badger") + "/" // tested again as readable but not writable
	if err := filepath.WalkDir(opt.Dir, func(path string, _ os.DirEntry, err error) error {
		all = append(all, path)
		return errors.Join(err, os.Lchown(path, user, -1))
	}); err != nil {
		t.Fatal(err)
	}
	for _, path := range append(all, halfOpen) {
		if name := filepath.Base(path); name == ballastName {
			continue
		}
		info, err := os.Stat(path)
		must(t, err)
		mode := os.FileMode(0)
		if path == halfOpen {
			mode = 0o555
		}
		foreign := func() error { return os.Chmod(path, mode) }
		if root {
			foreign = func() error { return errors.Join(os.Chown(path, 0, 0), os.Chmod(path, mode|0o700&info.Mode().Perm())) }
		}
		must(t, foreign())
		try := func() {
			l, err := Open(opt)
			if err == nil {
				l.Close()
				t.Errorf("%s: opened", path)
				return
			}
			logged := err.Error()
			if !errors.Is(err, ErrNotWritable) || !strings.Contains(logged, strings.TrimSuffix(path, "/")+",") || !strings.Contains(logged, " "+opt.Dir+")") && !strings.Contains(logged, " "+opt.Dir+";") || !strings.Contains(logged, "runs as user") {
				t.Errorf("%s: %v", path, err)
			}
			if strings.Contains(strings.ToLower(logged), "replace") || strings.Contains(logged, "loss") || strings.Contains(logged, "empty") {
				t.Errorf("%s: error treats the data as lost: %v", path, err)
			}
		}
		if root {
			asUser(t, user, try)
		} else {
			try()
		}
		must(t, errors.Join(os.Chown(path, user, -1), os.Chmod(path, info.Mode().Perm())))
	}
}

// After a crash, Open replays and flushes, so a late permission error would follow other writes.
func TestOpenChangesNothingIfAFileIsReadOnly(t *testing.T) {
	t.Parallel()
	opt, _ := acknowledged(t)
	user := os.Geteuid()
	run := func(f func()) { f() }
	if user == 0 {
		user = 65534
		run = func(f func()) { asUser(t, user, f) }
	}
	for p := opt.Dir; p != os.TempDir() && p != "/"; p = filepath.Dir(p) {
		must(t, os.Chmod(p, 0o755))
	}
	must(t, os.Mkdir(filepath.Join(opt.Dir, repairCopyDir), 0o700))
	must(t, os.WriteFile(filepath.Join(opt.Dir, repairCopyDir, walName), []byte("data"), 0o600))
	must(t, filepath.WalkDir(opt.Dir, func(path string, _ os.DirEntry, err error) error {
		return errors.Join(err, os.Lchown(path, user, -1))
	}))
	for _, name := range []string{walName, sidecarName, lockName, badgerDir, "badger/MANIFEST"} {
		path := filepath.Join(opt.Dir, name)
		info, err := os.Stat(path)
		must(t, err)
		must(t, os.Chmod(path, info.Mode()&^0o222))
		before := crash.Read(t, opt.Dir)
		var l *Log
		run(func() { l, err = Open(opt) })
		if err == nil {
			t.Fatalf("Open with a read-only %s succeeded (Close: %v), want ErrNotWritable", name, l.Close())
		}
		if !errors.Is(err, ErrNotWritable) || !strings.Contains(err.Error(), path+",") {
			t.Errorf("Open with a read-only %s returned %v, want ErrNotWritable for that path", name, err)
		}
		if changed := before.Changes(crash.Read(t, opt.Dir)); len(changed) > 0 {
			t.Errorf("Open with a read-only %s changed the files %v, want no change", name, changed)
		}
		must(t, os.Chmod(path, info.Mode()))
	}
}

// Badger reduces system errors to their text.
func TestSystemErrorIsNotCorruption(t *testing.T) {
	t.Parallel()
	for no, want := range map[syscall.Errno]string{syscall.EMFILE: "LimitNOFILE", syscall.EIO: "dmesg", syscall.ENOMEM: "memory", syscall.ENOSPC: "free up space"} {
		err := explain("/data", errors.New("During db.vlog.open err: open /data/badger/000001.vlog: "+no.Error()))
		var rejected *RefusedError
		if errors.As(err, &rejected) || !strings.Contains(err.Error(), want) {
			t.Errorf("%v: %v", no, err)
		}
	}
}
