package daemon

import (
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
)

// Any client can cause a failed handshake, so the node logs at most handshakeLines different
// failures per handshakeWindow.
const (
	handshakeLines  = 10
	handshakeWindow = time.Minute
)

// handshakeReporter counts and logs the failed TLS handshakes of the HTTP listener.
type handshakeReporter struct {
	log   hclog.Logger
	count func()

	mu         sync.Mutex
	since      time.Time // start of the window
	logged     []string  // failures that were logged in the window
	suppressed int
}

func (h *handshakeReporter) report(remote net.Addr, err error) {
	if isDisconnect(err) {
		return
	}
	h.count()
	host, _, _ := net.SplitHostPort(remote.String()) // a TCP address always has a port
	key := host + " " + err.Error()
	h.mu.Lock()
	defer h.mu.Unlock()
	if time.Since(h.since) >= handshakeWindow {
		h.since = time.Now()
		h.logged = nil
	}
	if len(h.logged) >= handshakeLines || slices.Contains(h.logged, key) {
		h.suppressed++
		return
	}
	h.logged = append(h.logged, key)
	args := []any{"client", host, "error", err}
	if h.suppressed > 0 {
		args = append(args, "suppressed_before", h.suppressed)
	}
	h.suppressed = 0
	h.log.Warn("TLS handshake failed", args...)
}

// isDisconnect reports whether the client closed the connection or stopped sending, as health
// checks do. TLS alerts are OpErrors too, but with other operations.
func isDisconnect(err error) bool {
	var op *net.OpError
	if errors.As(err, &op) {
		return op.Op == "read" || op.Op == "write"
	}
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
}
