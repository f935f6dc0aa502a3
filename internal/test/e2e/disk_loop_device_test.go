//go:build disk

package e2e

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"
)

// mkfsOptions has a row for each file system. The options limit the inodes, so that a test can
// exhaust them quickly.
var mkfsOptions = map[string][]string{
	"ext4": {"-F", "-m", "0", "-b", "4096", "-N", "2048"},
	"xfs":  {"-i", "maxpct=1"},
}

// smallDiskMiB is the smallest size that mkfs.xfs accepts.
const smallDiskMiB = 300

// disk is a file system of the type -disk.fs in a file, mounted over a loop device.
type disk struct {
	image, mount string
	mounted      bool
}

// newDisk creates a sparse disk image of mib MiB in dir, which may itself be on such a disk.
func newDisk(t *testing.T, dir, name string, mib int64) *disk {
	t.Helper()
	d := &disk{image: filepath.Join(dir, name+".img"), mount: filepath.Join(dir, name)}
	if err := os.Mkdir(d.mount, 0o755); err != nil {
		t.Fatal(err)
	}
	f, err := os.Create(d.image)
	if err != nil {
		t.Fatal(err)
	}
	err = errors.Join(f.Truncate(mib<<20), f.Close())
	if err != nil {
		t.Fatal(err)
	}
	if err := system("mkfs."+*flagFS, append(mkfsOptions[*flagFS], "-q", d.image)...); err != nil {
		t.Fatal(err)
	}
	d.mountFor(t)
	return d
}

// clone mounts a copy of an unmounted disk.
func (d *disk) clone(t *testing.T) *disk {
	t.Helper()
	clone := &disk{image: d.image + ".clone", mount: t.TempDir()}
	if err := system("cp", d.image, clone.image); err != nil {
		t.Fatal(err)
	}
	clone.mountFor(t)
	return clone
}

// mountFor mounts the disk, and deletes it when the test ends.
func (d *disk) mountFor(t *testing.T) {
	t.Helper()
	if err := d.up(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := d.down(); err != nil {
			t.Error(err)
		}
		if err := os.Remove(d.image); err != nil {
			t.Error(err)
		}
	})
}

func (d *disk) up() error {
	options := "loop"
	if *flagFS == "ext4" {
		options += ",commit=30" // as on XFS; a periodic commit can hide a missing sync
	}
	if err := system("mount", "-o", options, d.image, d.mount); err != nil {
		return err
	}
	d.mounted = true
	return nil
}

func (d *disk) down() error {
	if !d.mounted {
		return nil
	}
	if err := system("umount", d.mount); err != nil {
		return err
	}
	d.mounted = false
	return nil
}

// readOnly remounts the file system read-only or read-write.
func (d *disk) readOnly(on bool) error {
	mode := "rw"
	if on {
		mode = "ro"
	}
	return system("mount", "-o", "remount,"+mode, d.mount)
}

// File system ioctls that x/sys/unix does not define.
const (
	fsShutdown = 0x8004587d // EXT4_IOC_SHUTDOWN and XFS_IOC_GOINGDOWN, _IOR('X', 125, __u32)
	noFlush    = 2          // do not even flush the file system's journal
	fiFreeze   = 0xc0045877 // FIFREEZE, _IOWR('X', 119, int)
	fiThaw     = 0xc0045878 // FITHAW, _IOWR('X', 120, int)
)

func (d *disk) ioctl(what string, request uintptr, arg uint32) error {
	f, err := os.Open(d.mount)
	if err != nil {
		return err
	}
	defer f.Close()
	if _, _, errno := unix.Syscall(syscall.SYS_IOCTL, f.Fd(), request, uintptr(unsafe.Pointer(&arg))); errno != 0 {
		return fmt.Errorf("%s of %s: %w", what, d.mount, errno)
	}
	return nil
}

// cut simulates a power cut: unsynced data is lost.
func (d *disk) cut() error { return d.ioctl("power cut", fsShutdown, noFlush) }

// freeze blocks all writes to the file system until thaw.
func (d *disk) freeze() error { return d.ioctl("freeze", fiFreeze, 0) }

func (d *disk) thaw() error { return d.ioctl("thaw", fiThaw, 0) }
