package daemon

import (
	"errors"
	"io"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
)

func TestHandshakeFailuresAreCountedAndRateLimited(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		count := 0
		h := newHandshakeReporter(hclog.New(&hclog.LoggerOptions{Output: &log}), func() { count++ })
		expect := func(after string, wantCount, wantLines int) {
			t.Helper()
			if lines := strings.Count(log.String(), "\n"); count != wantCount || lines != wantLines {
				t.Fatalf("after %s: counted %d and logged %d, want %d and %d", after, count, lines, wantCount, wantLines)
			}
		}
		h.report(&net.TCPAddr{}, io.EOF)
		h.report(&net.TCPAddr{}, &net.OpError{Op: "read", Err: syscall.ECONNRESET})
		h.report(&net.TCPAddr{}, &net.OpError{Op: "read", Err: os.ErrDeadlineExceeded})
		expect("probes", 0, 0)

		alert := &net.OpError{Op: "remote error", Err: errors.New("bad certificate")}
		for port := range 50 {
			h.report(&net.TCPAddr{Port: port}, alert)
		}
		expect("retries of one client", 50, 1)
		for host := range byte(50) {
			h.report(&net.TCPAddr{IP: net.IPv4(192, 0, 2, host)}, alert)
		}
		expect("many clients", 100, handshakeLines)
		time.Sleep(handshakeWindow)
		for host := range byte(50) {
			h.report(&net.TCPAddr{IP: net.IPv4(192, 0, 2, host)}, alert)
		}
		expect("the window", 150, 2*handshakeLines)
		if want := "client=192.0.2.18 "; !strings.Contains(log.String(), want) {
			t.Errorf("report logged %q, want %q, which waited for its turn", log.String(), want)
		}
	})
}
