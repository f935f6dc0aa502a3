package server

import (
	"errors"
	"fmt"
	"log"
	"net"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"runtime/metrics"
	"runtime/pprof"
	"strings"
	"syscall"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sys/unix"

	"github.com/coordd/coordd/internal/test/testenv"
)

// processState describes the process-wide settings. The timer slack is that of the calling thread.
func processState() map[string]any {
	state := map[string]any{"GOMAXPROCS": runtime.GOMAXPROCS(0), "MemProfileRate": runtime.MemProfileRate, "log": fmt.Sprintf("%p", log.Writer())}
	samples := []metrics.Sample{{Name: "/gc/gogc:percent"}, {Name: "/gc/gomemlimit:bytes"}}
	metrics.Read(samples)
	for _, s := range samples {
		state[s.Name] = s.Value.Uint64()
	}
	state["timer slack"], _ = unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0)
	for _, s := range []os.Signal{syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGPIPE} {
		state["ignores "+s.String()] = signal.Ignored(s)
	}
	// The first signal.Notify of a process starts this goroutine, which never ends.
	var stacks strings.Builder
	_ = pprof.Lookup("goroutine").WriteTo(&stacks, 2) // writes to a Builder cannot fail
	state["handles signals"] = strings.Contains(stacks.String(), "os/signal.Notify")
	families, _ := prometheus.DefaultGatherer.Gather() // an error removes metrics, which is a change
	for _, f := range families {
		state["metric "+f.GetName()] = true
	}
	return state
}

// pristine is recorded before any test has started a node.
var pristine = processState()

func TestNodeChangesNothingProcessWide(t *testing.T) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	socket := filepath.Join(t.TempDir(), "notify")
	manager, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: socket, Net: "unixgram"})
	testenv.Must(t, err)
	defer manager.Close()
	t.Setenv("NOTIFY_SOCKET", socket)
	t.Setenv("WATCHDOG_USEC", "3000")
	t.Setenv("GOGC", "") // otherwise `coordd serve` would leave the collector alone too
	t.Setenv("COORDD_PEERS", "invalid")

	s := startReady(t, single(t))
	lock(t, connect(t, s), "orders")
	if diff := cmp.Diff(pristine, processState()); diff != "" {
		t.Errorf("the node changed the process:\n%s", diff)
	}
	testenv.Must(t, s.Stop(bounded(t)))

	raw, err := manager.SyscallConn()
	testenv.Must(t, err)
	testenv.Must(t, raw.Control(func(fd uintptr) {
		message := make([]byte, 256)
		if n, _, err := unix.Recvfrom(int(fd), message, unix.MSG_DONTWAIT); !errors.Is(err, unix.EAGAIN) {
			t.Errorf("the service manager received %q, %v", message[:max(n, 0)], err)
		}
	}))
}
