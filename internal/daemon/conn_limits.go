package daemon

import (
	"net"
	"net/http"
	"sync"

	"golang.org/x/sys/unix"
)

const (
	// maxHTTPConns and httpConnsFloor are the upper and lower bounds of the HTTP connection limit.
	// The lower bound leaves room for probes, scrapers and browsers.
	maxHTTPConns, httpConnsFloor = 8192, 256
	// maxLong limits waiting and streaming requests, to leave room for other requests.
	maxLong = maxHTTPConns * 3 / 4
	// maxClientConns limits NATS client connections. It equals the NATS server's default.
	maxClientConns = 64 << 10
	// reservedDescriptors is the number of file descriptors reserved for the log, peers, routes and
	// HTTP, if the limit allows. Otherwise a client could exhaust the descriptors, and the node
	// would fail when the log opens its next file.
	reservedDescriptors = 1024
)

// httpConnections returns the HTTP connection limit for a file descriptor limit.
func httpConnections(limit uint64) int { return int(max(httpConnsFloor, min(maxHTTPConns, limit/4))) }

// clientConnections returns the NATS client connection limit for a file descriptor limit.
func clientConnections(limit uint64) int {
	return int(min(maxClientConns, limit-min(reservedDescriptors, limit/2)))
}

// descriptorLimit returns the file descriptor limit of the process.
func descriptorLimit() uint64 {
	var r unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &r); err != nil {
		return reservedDescriptors
	}
	return uint64(r.Cur)
}

// connLimiter limits the number of connections to an HTTP server. Above the limit, it closes the
// oldest idle connection. Connections that have renewed a lease are closed last, unless they use
// more than half of the limit.
type connLimiter struct {
	limit int

	mu                sync.Mutex
	open              map[net.Conn]*connState
	idle, idleHolders connQueue
}

type connState struct {
	conn       net.Conn
	holder     bool
	queue      *connQueue // nil unless the connection is idle
	prev, next *connState
}

// connQueue lists idle connections, oldest first. Unlike container/list, the queue does not
// allocate when a connection becomes idle, which happens after every request.
type connQueue struct {
	first, last *connState
	len         int
}

func (q *connQueue) push(s *connState) {
	s.queue = q
	s.prev = q.last
	if q.last == nil {
		q.first = s
	} else {
		q.last.next = s
	}
	q.last = s
	q.len++
}

func (q *connQueue) remove(s *connState) {
	if s.prev == nil {
		q.first = s.next
	} else {
		s.prev.next = s.next
	}
	if s.next == nil {
		q.last = s.prev
	} else {
		s.next.prev = s.prev
	}
	s.queue = nil
	s.prev = nil
	s.next = nil
	q.len--
}

func newConnLimiter(limit int) *connLimiter {
	return &connLimiter{limit: limit, open: make(map[net.Conn]*connState)}
}

// onStateChange implements http.Server.ConnState.
func (w *connLimiter) onStateChange(c net.Conn, state http.ConnState) {
	w.mu.Lock()
	defer w.mu.Unlock()
	s := w.open[c]
	if s == nil {
		s = &connState{conn: c}
		w.open[c] = s
	}
	if s.queue != nil {
		s.queue.remove(s)
	}
	switch state {
	case http.StateActive:
	case http.StateNew, http.StateIdle:
		if s.holder {
			w.idleHolders.push(s)
		} else {
			w.idle.push(s)
		}
		if len(w.open) > w.limit {
			w.evictLocked()
		}
	default:
		delete(w.open, c)
	}
}

func (w *connLimiter) evictLocked() {
	from := &w.idle
	// The last other idle connection is usually the new one, which may also bring a renewal.
	if holders := w.idleHolders.len; holders > w.limit/2 || holders > 0 && w.idle.len <= 1 {
		from = &w.idleHolders
	}
	oldest := from.first
	from.remove(oldest) // counted as open until the server reports the close
	oldest.holder = false
	_ = oldest.conn.Close()
}

// recordRequest marks the connection of a renewal as a holder's. The API renews with PUT.
func (w *connLimiter) recordRequest(r *http.Request) {
	if r.Method != http.MethodPut {
		return
	}
	c, _ := r.Context().Value(connKey{}).(net.Conn)
	w.mu.Lock()
	defer w.mu.Unlock()
	// An HTTP/2 connection can be idle while the handler of a reset stream starts.
	if s := w.open[c]; s != nil && s.queue == nil {
		s.holder = true
	}
}

// len returns the number of open connections.
func (w *connLimiter) len() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.open)
}

// MaxLongRequests returns the limit on concurrent waiting and streaming HTTP requests. The node
// must have started.
func (d *Daemon) MaxLongRequests() int { return d.httpConns.limit * maxLong / maxHTTPConns }
