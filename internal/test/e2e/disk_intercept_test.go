//go:build disk

package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/coordd/coordd/internal/test/testenv"
)

// A seccomp filter passes a node's file operations to the test. strace cannot select one of them,
// because it counts calls per thread, and a goroutine moves between threads.
const (
	interceptCommand = "intercept-file-calls" // makes the test binary a wrapper of the node
	listenerFD       = 200                    // where the wrapper leaves the filter's listener
)

// fileOperations names the intercepted system calls.
var fileOperations = map[uint32]string{
	unix.SYS_OPENAT:    "create",
	unix.SYS_FTRUNCATE: "resize",
	unix.SYS_WRITE:     "write",
	unix.SYS_PWRITE64:  "write",
	unix.SYS_FSYNC:     "sync",
	unix.SYS_FDATASYNC: "sync",
	unix.SYS_MSYNC:     "sync",
	unix.SYS_RENAMEAT:  "rename",
	unix.SYS_UNLINKAT:  "delete",
}

func init() {
	if len(os.Args) > 2 && os.Args[1] == interceptCommand {
		fmt.Fprintln(os.Stderr, execIntercepted(os.Args[2:]))
		os.Exit(2)
	}
}

// execIntercepted replaces this process with command. The goroutine must be locked to its thread, as
// it is in init.
func execIntercepted(command []string) error {
	filter := []unix.SockFilter{{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}} // loads the call's number
	for number := range fileOperations {
		filter = append(filter,
			unix.SockFilter{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: number, Jf: 1},
			unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_USER_NOTIF})
	}
	filter = append(filter, unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW})
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	// Without the second flag, a signal would restart a call that the test has already seen.
	const flags = unix.SECCOMP_FILTER_FLAG_NEW_LISTENER | unix.SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV
	listener, _, errno := unix.RawSyscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, flags, uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		return fmt.Errorf("failed to install a seccomp filter (needs Linux 5.19): %w", errno)
	}
	if err := unix.Dup3(int(listener), listenerFD, 0); err != nil {
		return err
	}
	return unix.Exec(command[0], command, os.Environ())
}

// callHandler runs before each file operation, and blocks all others meanwhile. A result other than
// 0 makes the operation fail.
type callHandler func(operation, path string) unix.Errno

// launchIntercepted starts a node whose file operations pass through handle.
func launchIntercepted(t *testing.T, nd *node, handle callHandler) {
	t.Helper()
	self, err := os.Executable()
	testenv.Must(t, err)
	nd.Wrapper = []string{self, interceptCommand}
	testenv.Must(t, nd.Launch())
	nd.Wrapper = nil
	process := nd.Process()
	pidfd, err := unix.PidfdOpen(process.PID(), 0)
	testenv.Must(t, err)
	defer unix.Close(pidfd)
	var listener int
	testenv.Eventually(t, "the seccomp listener", func() bool {
		listener, err = unix.PidfdGetfd(pidfd, listenerFD, 0)
		return !errors.Is(err, unix.EBADF)
	})
	testenv.Must(t, err)

	served := make(chan error, 1)
	go func() { served <- serveCalls(listener, handle) }()
	t.Cleanup(func() {
		process.Kill()
		if err := <-served; err != nil {
			t.Errorf("failed to intercept the calls of %s: %v", nd.Name, err)
		}
	})
}

// serveCalls returns when the process has exited.
func serveCalls(listener int, handle callHandler) error {
	defer unix.Close(listener)
	for {
		events := []unix.PollFd{{Fd: int32(listener), Events: unix.POLLIN}}
		if _, err := unix.Poll(events, -1); err != nil && !errors.Is(err, unix.EINTR) {
			return err
		}
		if events[0].Revents&unix.POLLHUP != 0 {
			return nil
		}
		if events[0].Revents&unix.POLLIN == 0 {
			continue
		}
		// ENOENT means that a signal has ended the call.
		if errno := serveCall(listener, handle); errno != 0 && errno != unix.ENOENT {
			return errno
		}
	}
}

func serveCall(listener int, handle callHandler) unix.Errno {
	var call interceptedCall
	if errno := listenerIoctl(listener, unix.SECCOMP_IOCTL_NOTIF_RECV, unsafe.Pointer(&call)); errno != 0 {
		return errno
	}
	response := struct { // struct seccomp_notif_resp
		id    uint64
		_     int64
		errno int32
		flags uint32
	}{id: call.id}
	if path := call.path(); strings.HasPrefix(path, "/") {
		response.errno = -int32(handle(fileOperations[call.number], path))
	}
	if response.errno == 0 {
		response.flags = unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE
	}
	return listenerIoctl(listener, unix.SECCOMP_IOCTL_NOTIF_SEND, unsafe.Pointer(&response))
}

func listenerIoctl(listener int, request uintptr, argument unsafe.Pointer) unix.Errno {
	for {
		if _, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(listener), request, uintptr(argument)); errno != unix.EINTR {
			return errno
		}
	}
}

// interceptedCall is struct seccomp_notif.
type interceptedCall struct {
	id     uint64
	thread uint32
	_      uint32
	number uint32
	_      [12]byte
	args   [6]uint64
}

// path returns the file that the call changes, or "" if it changes none or the process has exited.
func (c *interceptedCall) path() string {
	switch c.number {
	case unix.SYS_OPENAT:
		if c.args[2]&unix.O_CREAT == 0 {
			return ""
		}
		path := c.stringAt(c.args[1])
		if _, err := os.Stat(path); err == nil {
			return ""
		}
		return path
	case unix.SYS_RENAMEAT, unix.SYS_UNLINKAT:
		return c.stringAt(c.args[1])
	case unix.SYS_MSYNC:
		return c.fileMappedAt(c.args[0])
	}
	path, _ := os.Readlink(fmt.Sprintf("/proc/%d/fd/%d", c.thread, c.args[0]))
	return path
}

func (c *interceptedCall) stringAt(address uint64) string {
	memory, err := os.Open(fmt.Sprintf("/proc/%d/mem", c.thread))
	if err != nil {
		return ""
	}
	defer memory.Close()
	b := make([]byte, unix.PathMax)
	_, _ = memory.ReadAt(b, int64(address)) // the mapping may end after the string
	b, _, _ = bytes.Cut(b, []byte{0})
	return string(b)
}

func (c *interceptedCall) fileMappedAt(address uint64) string {
	mappings, _ := os.ReadFile(fmt.Sprintf("/proc/%d/maps", c.thread))
	for line := range strings.Lines(string(mappings)) {
		var from, to uint64
		if _, err := fmt.Sscanf(line, "%x-%x", &from, &to); err == nil && from <= address && address < to {
			_, path, _ := strings.Cut(strings.TrimSpace(line), "/")
			return "/" + path
		}
	}
	return ""
}
