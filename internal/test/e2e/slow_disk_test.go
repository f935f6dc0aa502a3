//go:build e2e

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

// slowDisk delays each of the node's durable writes, until the returned function is called. The
// tracer also slows every other system call, so a test of latency uses diskDelays.
func slowDisk(nd *node, t *testing.T, delay time.Duration) (heal func()) {
	t.Helper()
	calls := strings.Join(durableWriteCalls, ",")
	tracer := testenv.Start(t, exec.Command("strace", "-f", "-o", "/dev/null", "-e", "trace="+calls,
		"-e", fmt.Sprintf("inject=%s:delay_enter=%dms", calls, delay.Milliseconds()), "-p", strconv.Itoa(nd.PID())))
	testenv.Eventually(t, "strace to attach", func() bool { return strings.Contains(tracer.Output(), "attached") })
	return func() {
		// On SIGTERM strace detaches from the node, which unblocks the writes in flight.
		_ = tracer.Signal(syscall.SIGTERM) // fails if strace has exited with the node
		<-tracer.Done()
	}
}
