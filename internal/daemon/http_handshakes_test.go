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
		h := handshakeReporter{log: hclog.New(&hclog.LoggerOptions{Output: &log}), count: func() { count++ }}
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
		h.report(&net.TCPAddr{}, alert)
		expect("the window", 101, handshakeLines+1)
	})
}
