package daemon

import (
	"container/list"
	"net"
	"net/http"
	"sync"

	"golang.org/x/sys/unix"
)

const (
	// maxHTTPConns bounds the connections to the HTTP address, and httpConnsFloor is for probes, scrapers and browsers.
	maxHTTPConns, httpConnsFloor = 8192, 256
	// maxLong bounds the requests that wait or stream, so that there is room for all others.
	maxLong = maxHTTPConns * 3 / 4
	// maxClientConns is what the NATS server takes at most, as by its own default.
	maxClientConns = 64 << 10
	// reservedDescriptors are kept from clients, where there are so many: for the log, the peers, the routes and HTTP. [Whoever
	// opens connections until there are no descriptors left would end the node at the log's next file.]
	reservedDescriptors = 1024
)

// httpConnections is how many may be made to the HTTP address of a process with so many descriptors.
func httpConnections(limit uint64) int { return int(max(httpConnsFloor, min(maxHTTPConns, limit/4))) }

// clientConnections is how many clients may connect to the embedded NATS server of a process with so many descriptors.
func clientConnections(limit uint64) int {
	return int(min(maxClientConns, limit-min(reservedDescriptors, limit/2)))
}

// descriptorLimit is how many files this process may have open.
func descriptorLimit() uint64 {
	var r unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &r); err != nil {
		return reservedDescriptors
	}
	return uint64(r.Cur)
}

// connLimiter bounds the connections of an HTTP server: beyond the bound the oldest one goes that asks for nothing.
type connLimiter struct {
	limit int

	mu   sync.Mutex
	open map[net.Conn]*list.Element // nil: it is being answered
	idle *list.List                 // the oldest first
}

func newConnLimiter(most int) *connLimiter {
	return &connLimiter{limit: most, open: make(map[net.Conn]*list.Element), idle: list.New()}
}

// onStateChange is the server's ConnState.
func (w *connLimiter) onStateChange(c net.Conn, state http.ConnState) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if e := w.open[c]; e != nil {
		w.idle.Remove(e)
	}
	switch state {
	case http.StateActive:
		w.open[c] = nil
	case http.StateNew, http.StateIdle:
		w.open[c] = w.idle.PushBack(c)
		if len(w.open) > w.limit {
			oldest := w.idle.Remove(w.idle.Front()).(net.Conn)
			w.open[oldest] = nil // it counts until its goroutine tells the end
			_ = oldest.Close()
		}
	default:
		delete(w.open, c)
	}
}

// len is the number of connections.
func (w *connLimiter) len() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.open)
}

// MaxLongRequests returns how many HTTP requests may wait or stream at a started node.
func (d *Daemon) MaxLongRequests() int { return d.httpConns.limit * maxLong / maxHTTPConns }
