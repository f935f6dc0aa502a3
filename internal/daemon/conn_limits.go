package daemon

import (
	"math"
	"net"
	"net/http"
	"runtime"
	"runtime/metrics"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/coordd/coordd/internal/base/fair"
	"github.com/coordd/coordd/internal/daemon/usage"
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
	// acceptDelay is the longest time that a new connection yields the CPU to the open ones. It is
	// short, because the new connections of every tenant wait behind it.
	acceptDelay = 5 * time.Millisecond
	// httpConnBytes and clientConnBytes are the memory of a TLS connection, with its goroutines and
	// garbage. The HTTP connection has a wait or a stream.
	httpConnBytes   = 96 << 10
	longBytes       = httpConnBytes * maxHTTPConns / maxLong // leaves room for the other connections
	clientConnBytes = 64 << 10
)

// httpConnections returns the HTTP connection limit for a file descriptor limit.
func httpConnections(limit uint64) int { return int(max(httpConnsFloor, min(maxHTTPConns, limit/4))) }

// clientConnections returns the NATS client connection limit for a file descriptor limit.
func clientConnections(limit uint64) int {
	return int(min(maxClientConns, limit-min(reservedDescriptors, limit/2)))
}

// memoryLimit returns the memory limit of the process's cgroup, or 0 if there is none.
func memoryLimit() uint64 {
	if limit := usage.CgroupLimit(); limit < math.MaxInt64/2 {
		return limit
	}
	return 0
}

// descriptorLimit returns the file descriptor limit of the process.
func descriptorLimit() uint64 {
	var r unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &r); err != nil {
		return reservedDescriptors
	}
	return uint64(r.Cur)
}

// connLimiter limits the number of connections to an HTTP server. A connection belongs to the tenant
// of its latest request, or to newConns. Above the limit, the largest tenant loses its oldest idle
// connection. Connections that have renewed a lease are closed last, unless they are more than half
// of the tenant's. If the tenant has no idle connection, it loses an active one once the spare
// connections are in use too.
type connLimiter struct {
	limit  int
	memory usage.Connections // of waits and streams; see affordableLong

	mu      sync.Mutex
	open    map[net.Conn]*connState
	usage   fair.Pool // excludes the connections that are closing
	tenants map[string]*tenantConns
}

// newConns is the tenant of the connections without an authorized request.
const newConns = ""

type tenantConns struct {
	name                      string
	idle, idleHolders, active connQueue
}

type connState struct {
	conn       net.Conn
	holder     bool
	tenant     *tenantConns // nil once the limiter has closed the connection
	queue      *connQueue
	prev, next *connState
}

// connQueue lists connections, oldest first. Unlike container/list, the queue does not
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

func newConnLimiter(limit int, memory uint64) *connLimiter {
	w := &connLimiter{
		limit:   limit,
		memory:  usage.Connections{Memory: memory, Each: longBytes},
		open:    make(map[net.Conn]*connState),
		usage:   fair.Pool{Capacity: limit},
		tenants: make(map[string]*tenantConns),
	}
	w.affordableLong(0)
	return w
}

// affordableLong returns the number of waits and streams that fit into the memory. The limit on
// connections grows with those in use. Cheap idle connections do not raise it, because all of them
// can send at once.
func (w *connLimiter) affordableLong(used int) int {
	if w.memory.Memory == 0 {
		return maxLong
	}
	w.mu.Lock()
	w.usage.Capacity = min(w.limit, max(w.memory.Limit(0)*maxHTTPConns/maxLong, used*3/2))
	w.mu.Unlock()
	return w.memory.Limit(used)
}

// spare returns the number of connections above the limit in which new ones can reveal their tenant.
func (w *connLimiter) spare() int { return w.usage.Capacity / 32 }

// onStateChange implements http.Server.ConnState.
func (w *connLimiter) onStateChange(c net.Conn, state http.ConnState) {
	w.mu.Lock()
	victim := w.changeLocked(c, state)
	crowded := state == http.StateNew && w.usage.Total() >= w.usage.Capacity
	w.mu.Unlock()
	closeConn(victim)
	if crowded {
		awaitIdleCPU() // the server calls this function in its accept loop
	}
}

// awaitIdleCPU paces new connections while all are in use. Rejected clients reconnect at once, and
// their TLS handshakes would otherwise delay the renewals on open connections.
func awaitIdleCPU() {
	runnable := []metrics.Sample{{Name: "/sched/goroutines/runnable:goroutines"}}
	for began := time.Now(); time.Since(began) < acceptDelay; time.Sleep(time.Millisecond) {
		metrics.Read(runnable)
		if runnable[0].Value.Uint64() <= uint64(runtime.GOMAXPROCS(0)) {
			return
		}
	}
}

// closeConn must run without the mutex, because closing a TLS connection writes to it.
func closeConn(c net.Conn) {
	if secure, ok := c.(*optionalTLSConn); ok {
		go func() { _ = secure.Close() }()
	} else if c != nil {
		_ = c.Close()
	}
}

func (w *connLimiter) changeLocked(c net.Conn, state http.ConnState) (victim net.Conn) {
	s := w.open[c]
	if s == nil {
		s = &connState{conn: c}
		w.open[c] = s
		w.joinLocked(s, newConns)
	}
	switch {
	case state == http.StateClosed, state == http.StateHijacked:
		w.leaveLocked(s)
		delete(w.open, c)
	case s.tenant == nil:
	case state == http.StateActive:
		s.moveTo(&s.tenant.active)
	case s.holder:
		s.moveTo(&s.tenant.idleHolders)
		return w.evictLocked()
	default:
		s.moveTo(&s.tenant.idle)
		return w.evictLocked()
	}
	return nil
}

func (s *connState) moveTo(q *connQueue) {
	s.queue.remove(s)
	q.push(s)
}

func (w *connLimiter) joinLocked(s *connState, tenant string) {
	t := w.tenants[tenant]
	if t == nil {
		t = &tenantConns{name: strings.Clone(tenant)}
		w.tenants[t.name] = t
	}
	s.tenant = t
	t.active.push(s)
	w.usage.Add(t.name, 1)
}

func (w *connLimiter) leaveLocked(s *connState) {
	if s.tenant == nil {
		return
	}
	name := s.tenant.name
	s.queue.remove(s)
	s.tenant = nil
	w.usage.Add(name, -1)
	if w.usage.Used(name) == 0 {
		delete(w.tenants, name)
	}
}

// evictLocked returns the connection to close, or nil.
func (w *connLimiter) evictLocked() net.Conn {
	largest, overdrawn := w.usage.Overdrawn()
	if !overdrawn {
		return nil
	}
	victim := w.idleVictim(w.tenants[largest])
	if victim == nil && w.usage.Used(newConns) > w.spare() {
		largest = newConns
		victim = w.idleVictim(w.tenants[newConns])
	}
	switch {
	case victim != nil:
	case largest == newConns: // the oldest is the slowest to send its request
		victim = w.tenants[newConns].active.first
	case w.usage.Total() > w.usage.Capacity+w.spare():
		victim = w.tenants[largest].active.last
	}
	if victim == nil {
		return nil
	}
	w.leaveLocked(victim)
	return victim.conn
}

func (w *connLimiter) idleVictim(t *tenantConns) *connState {
	holders := t.idleHolders.len
	switch {
	case holders > w.usage.Used(t.name)/2, t.idle.len == 0:
		return t.idleHolders.first
	// The last idle connections are the new ones, which had no time to send a request.
	case t.name == newConns && t.idle.len <= w.spare():
		return t.idleHolders.first
	}
	return t.idle.first
}

// assign moves a request's connection to a tenant. It returns false if the connection exceeds both
// the limit and the tenant's share, and the tenant has no idle connection to lose instead.
func (w *connLimiter) assign(r *http.Request, tenant string) bool {
	c, _ := r.Context().Value(connKey{}).(net.Conn)
	w.mu.Lock()
	defer w.mu.Unlock()
	s := w.open[c]
	if s != nil && r.Method == http.MethodPut { // the API renews with PUT, also in a shared request
		s.holder = true
	}
	// An HTTP/2 connection can be idle while the handler of a reset stream starts.
	if s == nil || s.tenant == nil || s.tenant.name == tenant || s.queue != &s.tenant.active {
		return true
	}
	w.leaveLocked(s)
	admitted := w.usage.Admits(tenant, 1)
	w.joinLocked(s, tenant)
	return admitted || w.idleVictim(s.tenant) != nil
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
