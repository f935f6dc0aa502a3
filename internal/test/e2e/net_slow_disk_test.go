//go:build net

package e2e

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/coordd/coordd/internal/test/testenv"
)

// diskDelays slows the disks of running processes. A seccomp filter holds their durable writes until
// this process resumes them. strace is unsuitable for a test of latency: once attached to a running
// process, it stops every system call, which on a busy machine costs more than the delay itself.
type diskDelays struct {
	listener uintptr
	slow     sync.Map // process ID to delayedDisk
}

type delayedDisk struct {
	delay  time.Duration
	healed context.Context
}

var callNumbers = map[string]uint32{
	"pwrite64": unix.SYS_PWRITE64, "fsync": unix.SYS_FSYNC, "fdatasync": unix.SYS_FDATASYNC, "msync": unix.SYS_MSYNC,
}

// interceptDurableWrites covers this process, and those that it starts afterward.
var interceptDurableWrites = sync.OnceValues(func() (*diskDelays, error) {
	filter := []unix.SockFilter{{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}} // loads the call's number
	for _, name := range durableWriteCalls {
		filter = append(filter,
			unix.SockFilter{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: callNumbers[name], Jf: 1},
			unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_USER_NOTIF})
	}
	filter = append(filter, unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW})
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	const allThreads = unix.SECCOMP_FILTER_FLAG_TSYNC | unix.SECCOMP_FILTER_FLAG_TSYNC_ESRCH
	listener, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER,
		unix.SECCOMP_FILTER_FLAG_NEW_LISTENER|allThreads, uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		return nil, fmt.Errorf("failed to install a seccomp filter with a listener (needs Linux 5.7): %w", errno)
	}
	d := &diskDelays{listener: listener}
	go d.serve()
	return d, nil
})

// begin delays each durable write of a process, until the returned function is called.
func (d *diskDelays) begin(pid int, delay time.Duration) (heal func()) {
	healed, cancel := context.WithCancel(context.Background())
	d.slow.Store(pid, delayedDisk{delay, healed})
	return func() {
		d.slow.Delete(pid)
		cancel()
	}
}

// serve runs until the process exits, because a filter cannot be removed.
func (d *diskDelays) serve() {
	for {
		var call struct { // struct seccomp_notif
			id     uint64
			thread uint32
			_      [68]byte
		}
		if !d.ioctl(unix.SECCOMP_IOCTL_NOTIF_RECV, unsafe.Pointer(&call)) {
			continue
		}
		slow, found := d.delayOf(int(call.thread))
		if !found {
			d.resume(call.id)
			continue
		}
		go func() {
			pause(slow.healed, slow.delay)
			d.resume(call.id)
		}()
	}
}

func (d *diskDelays) delayOf(thread int) (_ delayedDisk, found bool) {
	for pid, slow := range d.slow.Range {
		if unix.Tgkill(pid.(int), thread, 0) == nil { // signal 0 only checks that the thread is in the process
			return slow.(delayedDisk), true
		}
	}
	return delayedDisk{}, false
}

func (d *diskDelays) resume(id uint64) {
	response := struct { // struct seccomp_notif_resp
		id    uint64
		_     [12]byte
		flags uint32
	}{id: id, flags: unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE}
	d.ioctl(unix.SECCOMP_IOCTL_NOTIF_SEND, unsafe.Pointer(&response))
}

// ioctl returns false if a signal has ended the intercepted call.
func (d *diskDelays) ioctl(request uintptr, argument unsafe.Pointer) bool {
	for {
		switch _, _, errno := unix.Syscall(unix.SYS_IOCTL, d.listener, request, uintptr(argument)); errno {
		case 0:
			return true
		case unix.ENOENT:
			return false
		case unix.EINTR:
		default:
			panic(fmt.Errorf("failed to use the seccomp listener: %w", errno))
		}
	}
}

// TestNetSlowDiskDelaysWriteOnce checks the fault itself: the availability guarantee covers slow
// disks only up to a limit, which a doubled delay would exceed.
func TestNetSlowDiskDelaysWriteOnce(t *testing.T) {
	const delay = 2 * time.Second // far more than the write takes on a busy machine
	volume := t.TempDir()
	mount(t, "tmpfs", volume, "tmpfs", 0, "size=1m")
	f, err := os.Create(filepath.Join(volume, "file"))
	testenv.Must(t, err)
	defer f.Close()
	disks, err := interceptDurableWrites()
	testenv.Must(t, err)
	heal := disks.begin(os.Getpid(), delay)
	defer heal()
	began := time.Now()
	_, err = f.WriteAt([]byte("slot"), 0)
	testenv.Must(t, err)
	testenv.Must(t, unix.Fdatasync(int(f.Fd())))
	if took := time.Since(began); took < delay || took >= 2*delay {
		t.Errorf("a write and its sync took %v, want one delay of %v", took, delay)
	}
}
