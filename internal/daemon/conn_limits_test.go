package daemon

import (
	"net"
	"net/http"
	"net/http/httptest"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
)

// Unauthenticated HTTP connections must not exhaust the file descriptors that the log and the peers
// need. The server closes the oldest idle ones.
func TestHTTPIdleConnectionsAreBounded(t *testing.T) {
	t.Parallel()
	const most = 8
	w := newConnLimiter(most, 0)
	srv := httptest.NewUnstartedServer(http.HandlerFunc(func(rw http.ResponseWriter, _ *http.Request) { rw.WriteHeader(http.StatusNoContent) }))
	defer srv.Close()
	srv.Config.ConnState = w.onStateChange // httptest wraps this hook
	srv.Start()
	var conns []net.Conn
	for range 3 * most {
		c, err := net.Dial("tcp", srv.Listener.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		conns = append(conns, c)
	}
	for i, c := range conns[:2*most] {
		_ = c.SetReadDeadline(time.Now().Add(testenv.Timeout))
		if _, err := c.Read(make([]byte, 1)); err == nil || isTimeout(err) {
			t.Fatalf("connection %d stays open: %v", i, err)
		}
	}
	if resp, err := http.Get(srv.URL); err != nil || resp.StatusCode != http.StatusNoContent {
		t.Errorf("a concurrent request: %v", err)
	} else {
		resp.Body.Close()
	}
}

func isTimeout(err error) bool {
	ne, ok := err.(net.Error)
	return ok && ne.Timeout()
}

// A connection with a request in flight is not idle, and is never evicted.
func TestHTTPEvictsOldestIdleConnection(t *testing.T) {
	t.Parallel()
	conns := func() net.Conn { c, _ := net.Pipe(); return c }
	closed := func(c net.Conn) bool {
		_ = c.SetDeadline(time.Now().Add(-time.Second))
		_, err := c.Read(make([]byte, 1))
		return !isTimeout(err)
	}
	w := newConnLimiter(2, 0)
	a, b, c, d := conns(), conns(), conns(), conns()
	w.onStateChange(a, http.StateNew)
	w.onStateChange(a, http.StateActive)
	w.onStateChange(b, http.StateNew)
	w.onStateChange(c, http.StateNew)
	if closed(a) || !closed(b) || closed(c) {
		t.Errorf("closed connections: busy %v, oldest idle %v, new %v", closed(a), closed(b), closed(c))
	}
	w.onStateChange(b, http.StateClosed)
	w.onStateChange(c, http.StateActive)
	w.onStateChange(d, http.StateNew)
	if closed(a) || closed(c) || !closed(d) {
		t.Error("if all others are busy, the new connection must be closed")
	}
	w.onStateChange(d, http.StateClosed)
	w.onStateChange(a, http.StateClosed)
	w.onStateChange(c, http.StateIdle)
	if w.len() != 1 || closed(c) {
		t.Errorf("%d connections", w.len())
	}
}

func TestHTTPEvictsHoldersLast(t *testing.T) {
	t.Parallel()
	const limit = 8
	w := newConnLimiter(limit, 0)
	var conns []net.Conn
	// connect serves one request on a new connection, and returns the indexes of evicted ones.
	connect := func(method string) (evicted []int) {
		c, _ := net.Pipe()
		conns = append(conns, c)
		w.onStateChange(c, http.StateNew)
		for i, old := range conns {
			if _, open := w.open[old]; open && old.SetDeadline(time.Time{}) != nil {
				evicted = append(evicted, i)
				w.onStateChange(old, http.StateClosed)
			}
		}
		w.onStateChange(c, http.StateActive)
		w.assign(httptest.NewRequestWithContext(withConn(t.Context(), c), method, "/", nil), "default")
		w.onStateChange(c, http.StateIdle)
		return evicted
	}
	for range limit / 2 {
		connect(http.MethodPut)
	}
	for range 3 * limit {
		if evicted := connect(http.MethodPost); len(evicted) > 0 && evicted[0] < limit/2 {
			t.Fatalf("a new connection evicted holder %d", evicted[0])
		}
	}
	connect(http.MethodPut)
	if evicted := connect(http.MethodPost); len(evicted) != 1 || evicted[0] != 0 {
		t.Errorf("with holders above half of the limit: evicted %v, want the oldest holder", evicted)
	}
}

func TestClientLimitReservesDescriptorsForLog(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		limit uint64
		want  int
	}{{64, 32}, {1024, 512}, {4096, 3072}, {20_000, 18_976}, {1 << 20, 64 << 10}, {1 << 63, 64 << 10}} {
		if got := clientConnections(c.limit); got != c.want {
			t.Errorf("with %d descriptors: got %d clients, want %d", c.limit, got, c.want)
		}
	}
}

func TestHTTPTenantCannotCloseOrBlockAnothersConnections(t *testing.T) {
	t.Parallel()
	const limit = 64
	// An empty tenant stands for requests that never complete.
	for _, greedy := range []struct {
		tenant string
		state  http.ConnState
	}{{"a", http.StateActive}, {"a", http.StateIdle}, {"", http.StateActive}, {"", http.StateIdle}} {
		w := newConnLimiter(limit, 0)
		isClosed := func(c net.Conn) bool { return c.SetDeadline(time.Time{}) != nil }
		connect := func(tenant string, state http.ConnState) net.Conn {
			c, _ := net.Pipe()
			w.onStateChange(c, http.StateNew)
			w.onStateChange(c, http.StateActive)
			if !w.assign(httptest.NewRequestWithContext(withConn(t.Context(), c), "GET", "/", nil), tenant) {
				_ = c.Close()
				state = http.StateClosed
			}
			w.onStateChange(c, state)
			return c
		}
		var others []net.Conn
		for range limit / 4 {
			others = append(others, connect("b", http.StateIdle))
			for range limit {
				connect(greedy.tenant, greedy.state)
			}
		}
		for i, c := range others {
			if isClosed(c) {
				t.Errorf("beside %v, connection %d of another tenant is closed, want open", greedy, i)
			}
		}
		if got := w.usage.Total(); got < limit || got > limit+w.spare() {
			t.Errorf("beside %v, %d connections are open, want %d to %d", greedy, got, limit, limit+w.spare())
		}
	}
}

func TestConnectionLimitGrowsWithTheWaitsThatFit(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		memory      uint64
		waits, want int
	}{{0, 0, maxHTTPConns}, {256 << 20, 0, 1365}, {256 << 20, 2000, 3000}, {8 << 30, 0, maxHTTPConns}} {
		w := newConnLimiter(maxHTTPConns, c.memory)
		w.affordableLong(c.waits)
		if got := w.usage.Capacity; got != c.want {
			t.Errorf("with %d bytes and %d waits, the limit is %d connections, want %d", c.memory, c.waits, got, c.want)
		}
	}
}

// The test is not parallel, because it keeps all CPUs busy.
func TestFullListenerYieldsToOpenConnections(t *testing.T) {
	var stop atomic.Bool
	var busy sync.WaitGroup
	defer busy.Wait()
	defer stop.Store(true)
	for range 8 * runtime.GOMAXPROCS(0) {
		busy.Go(func() {
			for !stop.Load() {
				runtime.Gosched()
			}
		})
	}
	w := newConnLimiter(1, 0)
	for i := range 3 {
		conn, _ := net.Pipe()
		began := time.Now()
		w.onStateChange(conn, http.StateNew)
		if took := time.Since(began); took < acceptDelay {
			t.Errorf("a full and busy listener accepted connection %d after %v, want at least %v", i, took, acceptDelay)
		}
	}
}
