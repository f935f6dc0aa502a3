package daemon

import (
	"errors"
	"io"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/coordd/coordd/internal/base/loglimit"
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

	mu    sync.Mutex
	limit loglimit.Limiter
}

func newHandshakeReporter(log hclog.Logger, count func()) *handshakeReporter {
	limit := loglimit.Limiter{Window: handshakeWindow, Keys: handshakeLines}
	return &handshakeReporter{log: log, count: count, limit: limit}
}

func (h *handshakeReporter) report(remote net.Addr, err error) {
	if isDisconnect(err) {
		return
	}
	h.count()
	host, _, _ := net.SplitHostPort(remote.String()) // a TCP address always has a port
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.limit.Allow(time.Now(), host, err.Error()) {
		h.log.Warn("TLS handshake failed", h.limit.AppendSuppressed("client", host, "error", err)...)
	}
}

// isDisconnect reports whether the client closed the connection or stopped sending, as health
// checks do. TLS alerts are OpErrors too, but with other operations.
func isDisconnect(err error) bool {
	if op, ok := errors.AsType[*net.OpError](err); ok {
		return op.Op == "read" || op.Op == "write"
	}
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
}
