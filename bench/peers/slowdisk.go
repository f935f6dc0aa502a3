package main

import (
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"sync/atomic"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// slowDisk delays the durable writes of unmodified programs. A seccomp filter suspends the relevant
// system calls and notifies the driver, which lets each call continue after the delay. One rule
// applies to all systems: see durable.
type slowDisk struct {
	onThread chan func()
	delayed  atomic.Int64
}

// seccompNotification is struct seccomp_notif.
type seccompNotification struct {
	id         uint64
	tid, flags uint32
	call       int32
	arch       uint32
	ip         uint64
	args       [6]uint64
}

// seccompResponse is struct seccomp_notif_resp.
type seccompResponse struct {
	id    uint64
	value int64
	errno int32
	flags uint32
}

// newSlowDisk installs the filter on a dedicated thread, whose child processes inherit it. The
// thread lasts as long as the driver, because its exit would kill those processes (Pdeathsig).
func newSlowDisk(delay time.Duration) (*slowDisk, error) {
	line, err := newDelayLine(delay)
	if err != nil {
		return nil, err
	}
	d := &slowDisk{onThread: make(chan func())}
	go func() {
		runtime.LockOSThread()
		for f := range d.onThread {
			f()
		}
	}()
	var listener int
	if err := d.do(func() (err error) { listener, err = installFilter(); return err }); err != nil {
		return nil, fmt.Errorf("failed to delay disk writes: %w; Linux 5.19 or later with seccomp is required", err)
	}
	if err := unix.SetNonblock(listener, true); err != nil {
		return nil, err
	}
	conn, err := os.NewFile(uintptr(listener), "seccomp").SyscallConn()
	if err != nil {
		return nil, err
	}
	go func() {
		err := conn.Read(func(fd uintptr) bool { d.drain(fd, line); return false })
		fmt.Fprintln(os.Stderr, "failed to receive seccomp notifications:", err)
		os.Exit(1)
	}()
	return d, nil
}

func (d *slowDisk) do(f func() error) error {
	result := make(chan error)
	d.onThread <- func() { result <- f() }
	return <-result
}

// start starts a process whose durable writes are delayed.
func (d *slowDisk) start(c *exec.Cmd) error { return d.do(c.Start) }

// installFilter filters the calling thread and returns the descriptor for its notifications.
func installFilter() (int, error) {
	calls := []uint32{unix.SYS_FSYNC, unix.SYS_FDATASYNC, unix.SYS_MSYNC, unix.SYS_PWRITE64, unix.SYS_PWRITEV,
		unix.SYS_PWRITEV2}
	filter := []unix.SockFilter{{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}} // loads the call number
	for i, call := range calls {
		filter = append(filter,
			unix.SockFilter{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: call, Jt: uint8(len(calls) - i)})
	}
	filter = append(filter,
		unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW},
		unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_USER_NOTIF})
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return 0, os.NewSyscallError("prctl", err)
	}
	// Without WAIT_KILLABLE_RECV, Go's preemption signal would restart a call and its delay.
	// SPEC_ALLOW avoids the CPU mitigations that some kernels impose on filtered processes.
	const flags = unix.SECCOMP_FILTER_FLAG_NEW_LISTENER | unix.SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV |
		unix.SECCOMP_FILTER_FLAG_SPEC_ALLOW
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	fd, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, flags,
		uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		return 0, os.NewSyscallError("seccomp", errno)
	}
	return int(fd), nil
}

// drain handles all pending notifications. It polls first, because the receive call always blocks.
func (d *slowDisk) drain(listener uintptr, line *delayLine) {
	for {
		pending := []unix.PollFd{{Fd: int32(listener), Events: unix.POLLIN}}
		if _, err := unix.Poll(pending, 0); err == unix.EINTR {
			continue
		}
		if pending[0].Revents&unix.POLLIN == 0 {
			return
		}
		var n seccompNotification
		_, _, errno := unix.Syscall(unix.SYS_IOCTL, listener, unix.SECCOMP_IOCTL_NOTIF_RECV,
			uintptr(unsafe.Pointer(&n)))
		if errno != 0 {
			continue // the caller was interrupted or killed
		}
		resume := func() {
			r := seccompResponse{id: n.id, flags: unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE}
			for {
				if _, _, errno := unix.Syscall(unix.SYS_IOCTL, listener, unix.SECCOMP_IOCTL_NOTIF_SEND,
					uintptr(unsafe.Pointer(&r))); errno != unix.EINTR {
					return
				}
			}
		}
		if n.durable() {
			d.delayed.Add(1)
			line.add(resume)
		} else {
			resume()
		}
	}
}

// durable reports whether the call waits for stable storage: a sync, or a positioned write with
// O_DSYNC or O_SYNC. A buffered write followed by a sync is therefore delayed once.
func (n *seccompNotification) durable() bool {
	switch n.call {
	case unix.SYS_FSYNC, unix.SYS_FDATASYNC:
		return true
	case unix.SYS_MSYNC:
		return n.args[2]&unix.MS_SYNC != 0
	case unix.SYS_PWRITEV2:
		if n.args[5]&(unix.RWF_DSYNC|unix.RWF_SYNC) != 0 {
			return true
		}
	}
	flags, _ := strconv.ParseUint(procField(fmt.Sprintf("/proc/%d/fdinfo/%d", n.tid, n.args[0]), "flags"), 8, 64)
	return flags&unix.O_DSYNC != 0 // O_SYNC includes this bit
}
