package gateway

import (
	"context"
	"fmt"
	"net"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/test/testenv"
)

// tenantRig is a gateway on a NATS server that accepts every login with the password "right".
type tenantRig struct {
	t       *testing.T
	g       *Gateway
	srv     *server.Server
	checks  atomic.Int64           // wrong passwords that reached NATS
	onWrite atomic.Pointer[func()] // precedes each write to NATS
}

// InProcessConn implements nats.InProcessConnProvider.
func (r *tenantRig) InProcessConn() (net.Conn, error) {
	conn, err := r.srv.InProcessConn()
	return rigConn{conn, r}, err
}

type rigConn struct {
	net.Conn
	rig *tenantRig
}

func (c rigConn) Write(data []byte) (int, error) {
	if hook := c.rig.onWrite.Load(); hook != nil {
		(*hook)()
	}
	return c.Conn.Write(data)
}

func newTenantRig(t *testing.T, cfg Config) *tenantRig {
	t.Helper()
	srv, err := server.NewServer(&server.Options{DontListen: true, NoSigs: true, NoLog: true})
	testenv.Must(t, err)
	srv.Start()
	t.Cleanup(func() { srv.Shutdown(); srv.WaitForShutdown() })
	if !srv.ReadyForConnections(testenv.Timeout) {
		t.Fatal("NATS does not start")
	}
	r := &tenantRig{t: t, srv: srv}
	cfg.Connect = func(login Login, opts ...nats.Option) (*nats.Conn, error) {
		if login.Password != "right" {
			r.checks.Add(1)
			return nil, nats.ErrAuthorization
		}
		return nats.Connect("", append(opts, nats.InProcessServer(r), nats.Timeout(testenv.Timeout))...)
	}
	cfg.CheckSession = func(context.Context, string, uint64, []byte) (bool, error) { return true, nil }
	r.g = New(cfg)
	t.Cleanup(r.g.Close)
	return r
}

// connect authenticates a request; what is a method and a path.
func (r *tenantRig) connect(user, password, from, what string) (c *call, err error) {
	method, path, _ := strings.Cut(what, " ")
	c = &call{g: r.g, w: httptest.NewRecorder(), r: httptest.NewRequest(method, Base+path, nil), ctx: r.t.Context(), login: Login{User: user, Password: password}}
	c.r.RemoteAddr = from + ":1234"
	if err := c.findRoute(); err != nil {
		return nil, err
	}
	c.x, err = c.connect()
	return c, err
}

func (r *tenantRig) call(user, from, what string) *call {
	r.t.Helper()
	c, err := r.connect(user, "right", from, what)
	testenv.Must(r.t, err)
	return c
}

func keepaliveOf(ns string, session int) string {
	return fmt.Sprintf("PUT /sessions/%d?secret=AAAAAAAAAAAAAAAAAAAAAAAA&namespace=%s", session, ns)
}

func TestCallersAreKeyedByLoginAddressAndPurpose(t *testing.T) {
	t.Parallel()
	r := newTenantRig(t, Config{})
	poller, holder := r.call("a", "192.0.2.1", "GET /locks/x").x, r.call("a", "192.0.2.1", "PUT /locks/x").x
	for _, what := range []string{"GET /locks", "POST /locks/y", "POST /ids"} {
		if r.call("a", "192.0.2.1", what).x != poller {
			t.Errorf("%s escapes the caller's share", what)
		}
	}
	for _, what := range []string{"DELETE /locks/x", "PUT /elections/x", "POST /jobs/x/done", "DELETE /sessions/1", "POST /locks/x/release", "POST /workers/p/extend"} {
		if x := r.call("a", "192.0.2.1", what).x; x != holder || x == poller {
			t.Errorf("%s does not use the share of renewals and releases", what)
		}
	}
	inboxes := map[string]bool{}
	for _, x := range []*caller{poller, poller, holder, r.call("a", "192.0.2.2", "GET /locks").x, r.call("b", "192.0.2.1", "GET /locks").x} {
		id, err := x.inbox.open(x.nc, nil)
		testenv.Must(t, err)
		reply := x.inbox.subject(id, 1)
		inboxes[reply[:strings.LastIndexByte(reply, '.')]] = true
	}
	if len(inboxes) != 4 {
		t.Errorf("four callers have these inboxes: %v", inboxes)
	}
}

func TestCallersAreBoundedAndSwept(t *testing.T) {
	t.Parallel()
	r := newTenantRig(t, Config{KeepCaller: time.Millisecond, ReadAccess: ownNamespace})
	p := &r.g.callers
	busy := r.call("a", "192.0.2.1", "GET /locks").x
	p.done(r.call("a", "192.0.2.2", "GET /locks").x)
	testenv.Eventually(t, "the idle caller to be closed", func() bool {
		p.callersMu.Lock()
		defer p.callersMu.Unlock()
		return p.callers.Total() == 1
	})
	p.countCaller(busy, maxCallers)
	if r.call("a", "192.0.2.1", "GET /locks").x != busy {
		t.Error("a caller in use was replaced")
	}
	further := r.call("a", "192.0.2.3", "GET /locks").x
	if further == busy || r.call("a", "192.0.2.4", "GET /locks").x != further || r.call("a", "192.0.2.4", "PUT /locks/x").x == further {
		t.Error("addresses beyond the limit must share one caller, and another one for renewals")
	}
	if r.call("b", "192.0.2.3", "GET /locks").x == r.call("b", "192.0.2.4", "GET /locks").x {
		t.Error("two addresses of a tenant within its share have one caller, want one each")
	}
}

// The test holds the mutex of a login's NATS connection, as a blocked write does.
func TestStalledConnectionDelaysNoLogin(t *testing.T) {
	t.Parallel()
	r := newTenantRig(t, Config{})
	p := &r.g.callers
	stalled := r.call("a", "192.0.2.1", "GET /locks").x
	writing, resume := make(chan struct{}), make(chan struct{})
	block := sync.OnceFunc(func() {
		close(writing)
		<-resume
	})
	r.onWrite.Store(&block)
	var requests sync.WaitGroup
	defer requests.Wait()
	defer close(resume)
	requests.Go(func() { // an earlier write may already block the connection
		if err := stalled.nc.Publish("x", nil); err != nil {
			t.Errorf("Publish returned %v, want success", err)
		}
	})
	<-writing
	r.onWrite.Store(nil)

	var finished atomic.Int64
	requests.Go(func() {
		p.done(stalled)
		for _, user := range []string{"a", "b"} {
			c, err := r.connect(user, "right", "192.0.2.1", "GET /locks")
			if err != nil {
				t.Errorf("the login of %s returned %v, want success", user, err)
				return
			}
			p.done(c.x)
			finished.Add(1)
		}
	})
	testenv.Eventually(t, "two logins beside a blocked write", func() bool { return finished.Load() == 2 })
}

func TestClosedConnectionIsReplaced(t *testing.T) {
	t.Parallel()
	r := newTenantRig(t, Config{})
	old := r.call("a", "192.0.2.1", "GET /locks").x
	defer r.g.callers.done(old)
	old.nc.Close()
	<-old.closed.Done()
	if r.call("a", "192.0.2.1", "GET /locks").x.nc.IsClosed() {
		t.Error("a login returned a closed connection, want a new one")
	}
}

func TestIdleLoginExpiresAfterItsOwnTimeout(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		// The logins stay pending, because a NATS server does not run in virtual time.
		g := New(Config{Connect: func(Login, ...nats.Option) (*nats.Conn, error) {
			<-t.Context().Done()
			return nil, nats.ErrNoServers
		}})
		defer g.Close()
		p := &g.callers
		canceled, cancel := context.WithCancel(t.Context())
		cancel()
		for _, user := range []string{"first", "second"} {
			login := Login{User: user}
			if _, err := p.acquire(canceled, &attempt{login: login, key: p.keyOf(login)}); err != context.Canceled {
				t.Fatalf("acquire returned %v, want %v", err, context.Canceled)
			}
			time.Sleep(time.Second)
		}
		time.Sleep(g.cfg.KeepCaller - 3*time.Second)
		for elapsed, want := range []int{2, 1, 0} {
			synctest.Wait()
			p.mu.Lock()
			got := len(p.all)
			p.mu.Unlock()
			if got != want {
				t.Errorf("the gateway has %d logins after %d s, want %d", got, 59+elapsed, want)
			}
			time.Sleep(time.Second)
		}
	})
}

func TestLockHolderConnectsWhenLoginsAreExhausted(t *testing.T) {
	t.Parallel()
	r := newTenantRig(t, Config{})
	for i := range maxLogins {
		r.call(fmt.Sprint("u", i), "192.0.2.1", "GET /locks")
	}
	if _, err := r.connect("late", "right", "192.0.2.1", "GET /locks"); err != errTooManyLogins {
		t.Errorf("a login beyond the limit: %v", err)
	}
	r.call("late", "192.0.2.1", keepaliveOf("a", 1))
}

// All guesses arrive together. The test counts the passwords that NATS compares.
func TestLoginLimitBoundsGuessesReachingNATS(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		what func(i int) string
		want int64
	}{
		"no session":      {func(int) string { return "GET /locks" }, maxFailures},
		"one session":     {func(int) string { return keepaliveOf("a", 1) }, maxFailures + maxSessionFailures},
		"many sessions":   {func(i int) string { return keepaliveOf("a", i+1) }, maxFailures + maxNamespaceFailures},
		"many namespaces": {func(i int) string { return keepaliveOf(fmt.Sprint("n", i), i+1) }, maxFailures + maxHolderFailures},
	} {
		r := newTenantRig(t, Config{})
		var wg sync.WaitGroup
		for i := range 100 {
			wg.Go(func() {
				if _, err := r.connect(fmt.Sprint("u", i%7), fmt.Sprint("guess-", i), "192.0.2.1", c.what(i)); err == nil {
					t.Errorf("%s: a wrong password was accepted", name)
				}
			})
		}
		if wg.Wait(); r.checks.Load() != c.want {
			t.Errorf("%s: NATS compared %d passwords, want %d", name, r.checks.Load(), c.want)
		}
	}
}

func TestCallerCannotUseAllLongRequests(t *testing.T) {
	t.Parallel()
	const limit = 128
	r := newTenantRig(t, Config{MaxLong: limit})
	admitted := func(user string) (n int) {
		for ; n < 2*limit; n++ {
			c := r.call(user, "192.0.2.1", "GET /events")
			if c.beginLong() != nil {
				break
			}
			t.Cleanup(c.endLong)
		}
		return n
	}
	if greedy, other := admitted("greedy"), admitted("other"); greedy != limit || other != limit/64 {
		t.Errorf("the first caller got %d long requests and the second %d", greedy, other)
	}
	n := limit + limit/64
	for i := range 20 {
		n += admitted(fmt.Sprint("u", i))
	}
	if n != limit+limit/8 {
		t.Errorf("%d long requests in total", n)
	}
}
