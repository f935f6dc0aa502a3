//go:build e2e || net

package e2e

import (
	"fmt"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
)

// slowDisk delays each of the node's durable writes, until the returned function is called.
func (nd *node) slowDisk(t *testing.T, delay time.Duration) (heal func()) {
	t.Helper()
	return delayDurableWrites(t, nd.pid(), delay)
}

// delayDurableWrites delays each durable write of a process once. A write to the WAL or the
// hard-state file is a pwrite64 that may be followed by fdatasync, so a delay of both calls would
// make the disk twice as slow as requested.
func delayDurableWrites(t *testing.T, pid int, delay time.Duration) (heal func()) {
	t.Helper()
	const calls = "pwrite64,fsync,msync"
	tracer := testenv.Start(t, exec.Command("strace", "-f", "-o", "/dev/null", "-e", "trace="+calls,
		"-e", fmt.Sprintf("inject=%s:delay_enter=%dms", calls, delay.Milliseconds()), "-p", strconv.Itoa(pid)))
	testenv.Eventually(t, "strace to attach", func() bool { return strings.Contains(tracer.Output(), "attached") })
	return func() {
		// On SIGTERM strace detaches from the node, which unblocks the writes in flight.
		_ = tracer.Signal(syscall.SIGTERM) // fails if strace has exited with the node
		<-tracer.Done()
	}
}
