package server

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/nats-io/nats.go"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
	"github.com/coordd/coordd/pkg/client"
	"github.com/coordd/coordd/pkg/raft/storage/badgerlog"
)

func TestMain(m *testing.M) { nodetest.Main(m) }

// single configures a single node. The long election timeout tolerates a busy machine.
func single(t *testing.T) Config {
	return Config{Name: "n1", DataDir: t.TempDir(), PeerListen: "127.0.0.1:0",
		Settings: map[string]string{"election-timeout-max": nodetest.RequestTimeout.String()}}
}

func bounded(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), testenv.Timeout)
	t.Cleanup(cancel)
	return ctx
}

// start starts a node and stops it when the test ends.
func start(t *testing.T, cfg Config) *Server {
	t.Helper()
	s, err := Start(bounded(t), cfg)
	testenv.Must(t, err)
	t.Cleanup(func() {
		s.abort()
		_ = s.Stop(context.Background()) // tests check the result where it matters
	})
	return s
}

func startReady(t *testing.T, cfg Config) *Server {
	t.Helper()
	s := start(t, cfg)
	testenv.Must(t, s.Ready(bounded(t)))
	return s
}

func connect(t *testing.T, s *Server, opts ...client.Option) *client.Client {
	t.Helper()
	c, err := s.Client(bounded(t), append([]client.Option{client.WithTimeout(testenv.Timeout), client.WithTTL(time.Hour)}, opts...)...)
	testenv.Must(t, err)
	return c
}

func lock(t *testing.T, c *client.Client, name string) *client.Lock {
	t.Helper()
	l, err := c.Lock(bounded(t), name)
	testenv.Must(t, err)
	return l
}

func request(h http.Handler, method, path string) (int, string) {
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequest(method, path, nil))
	return w.Code, w.Body.String()
}

func TestStopReleasesLocksAndKeepsState(t *testing.T) {
	t.Parallel()
	log := new(nodetest.LogBuffer)
	cfg := single(t)
	cfg.Logger = hclog.New(&hclog.LoggerOptions{Output: log})
	ctx, cancel := context.WithCancel(t.Context())
	s, err := Start(ctx, cfg)
	cancel() // must not stop the node
	testenv.Must(t, err)
	testenv.Must(t, s.Ready(bounded(t)))
	first := lock(t, connect(t, s), "orders")

	for range 2 {
		testenv.Must(t, s.Stop(bounded(t)))
	}
	<-s.Done()
	if s.Err() != nil || first.Context().Err() == nil {
		t.Errorf("after Stop, Err is %v and the lock's context has %v", s.Err(), first.Context().Err())
	}
	if _, err := s.Client(t.Context()); !errors.Is(err, ErrStopped) {
		t.Errorf("Client after Stop: %v", err)
	}
	if err := s.Ready(t.Context()); !errors.Is(err, ErrStopped) {
		t.Errorf("Ready after Stop: %v", err)
	}
	for _, path := range []string{"/readyz", "/api/v1/locks/orders"} {
		if code, body := request(s.Handler(), "GET", path); code < 500 {
			t.Errorf("%s after Stop: %d %s", path, code, body)
		}
	}
	if !strings.Contains(log.String(), "stopped: node=n1") {
		t.Errorf("log:\n%s", log)
	}

	cfg.Name = "" // stored in the data directory
	second, err := connect(t, startReady(t, cfg)).TryLock(bounded(t), "orders")
	if err != nil || second.Fence() <= first.Fence() {
		t.Errorf("after a restart: lock %v, error %v", second, err)
	}
}

func TestHandlerServesBelowPrefix(t *testing.T) {
	t.Parallel()
	s := startReady(t, single(t))
	if s.node.HTTPServer() != nil {
		t.Error("the node has an HTTP listener by default")
	}
	h := http.StripPrefix("/coordd", s.Handler())
	if code, body := request(h, "POST", "/coordd/api/v1/locks/orders%2F1?ttl=1h"); code/100 != 2 {
		t.Fatalf("acquire: %d %s", code, body)
	}
	if _, err := connect(t, s).TryLock(bounded(t), "orders/1"); !errors.As(err, new(*client.LockedError)) {
		t.Errorf("TryLock of the HTTP caller's lock: %v", err)
	}
	for path, want := range map[string]string{"/": "main.js", "/livez": "ok", "/metrics": "\ncoordd_locks_held 1\n", "/api/v1/status": `"role":"leader"`} {
		if code, body := request(h, "GET", "/coordd"+path); code != http.StatusOK || !strings.Contains(body, want) {
			t.Errorf("%s: %d %.300s", path, code, body)
		}
	}
}

func TestUsersApplyToEverythingButOwnClient(t *testing.T) {
	t.Parallel()
	cfg := single(t)
	addrs := testenv.Addresses(t, 2)
	cfg.Settings["nats-listen"], cfg.Settings["http-listen"] = addrs[0], addrs[1]
	cfg.Settings["nats-users"] = nodetest.UsersFile(t, "users:\n  - {user: a, password: pa, namespaces: [a]}\n")
	s := startReady(t, cfg)
	c := connect(t, s, client.WithNamespace("b"))
	lock(t, c, "orders")
	if _, err := c.Operator().Members(bounded(t)); err != nil {
		t.Errorf("member list: %v", err)
	}
	if code, body := request(s.Handler(), "GET", "/api/v1/locks"); code != http.StatusUnauthorized {
		t.Errorf("Handler without a login: %d %s", code, body)
	}
	if code, body := testenv.Get("http://" + addrs[1] + "/api/v1/locks"); code != http.StatusUnauthorized {
		t.Errorf("http-listen without a login: %d %s", code, body)
	}
	if _, err := client.Connect(bounded(t), addrs[0], client.WithTimeout(testenv.Timeout)); !errors.Is(err, client.ErrDenied) {
		t.Errorf("nats-listen without a login: %v", err)
	}
}

// inProfile adds the certificates, users and listeners of a profile to cfg.
func inProfile(t *testing.T, p *testenv.Profile, cfg Config) Config {
	t.Helper()
	n := testenv.NewNode(t, cfg.Name)
	settings, err := p.Settings(n)
	testenv.Must(t, err)
	settings["nats-listen"] = n.NATS
	settings["http-listen"] = n.HTTP
	maps.Copy(cfg.Settings, settings)
	return cfg
}

func TestClientNeedsNoOptionsWithTLS(t *testing.T) {
	t.Parallel()
	p := testenv.Production(t)
	s := startReady(t, inProfile(t, p, single(t)))
	lock(t, connect(t, s), "without options")
	// A program for 0.3.0 had to pass the CA.
	lock(t, connect(t, s, client.WithNATSOptions(nats.Secure(&tls.Config{ServerName: p.Host}), nats.RootCAs(p.CA))), "with the CA")
}

func TestClientUsesExternalNATSAndPrefix(t *testing.T) {
	t.Parallel()
	cfg := single(t)
	url, _, err := startReady(t, single(t)).node.ClientOptions()
	testenv.Must(t, err)
	cfg.Name, cfg.Settings["nats-external"], cfg.Settings["subject-prefix"] = "n2", url, "other"
	members, err := connect(t, startReady(t, cfg)).Operator().Members(bounded(t))
	if err != nil || len(members.GetMembers()) != 1 || members.GetMembers()[0].GetName() != "n2" {
		t.Errorf("got %v, %v", members, err)
	}
}

func TestClosedClientIsForgotten(t *testing.T) {
	t.Parallel()
	s := start(t, single(t))
	testenv.Must(t, connect(t, s).Close())
	testenv.Eventually(t, "no client", func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		return len(s.clients) == 0
	})
	if _, err := s.Client(t.Context(), client.WithTTL(0)); err == nil || !strings.Contains(err.Error(), "invalid TTL") {
		t.Errorf("got %v", err)
	}
}

func TestRegistererHasMetricsWhileNodeRuns(t *testing.T) {
	t.Parallel()
	registry := prometheus.NewPedanticRegistry()
	registry.MustRegister(collectors.NewGoCollector()) // the node must not register another
	series := func() int {
		n, err := testutil.GatherAndCount(registry, "coordd_is_leader")
		testenv.Must(t, err)
		return n
	}
	labeled := func(name string) Config {
		cfg := single(t)
		cfg.Registerer = prometheus.WrapRegistererWith(prometheus.Labels{"member": name}, registry)
		return cfg
	}
	a := startReady(t, labeled("a"))
	startReady(t, labeled("b"))
	if _, err := Start(t.Context(), labeled("a")); err == nil || !strings.Contains(err.Error(), "WrapRegistererWith") {
		t.Errorf("a duplicate registration: %v", err)
	}
	if n := series(); n != 2 {
		t.Errorf("got %d series, want 2", n)
	}
	testenv.Must(t, a.Stop(bounded(t)))
	if n := series(); n != 1 {
		t.Errorf("after Stop: got %d series, want 1", n)
	}
}

func TestStartRejectsDataDirInUse(t *testing.T) {
	t.Parallel()
	cfg := single(t)
	s := startReady(t, cfg)
	_, err := Start(t.Context(), cfg)
	if !errors.Is(err, badgerlog.ErrInUse) || !strings.Contains(err.Error(), cfg.DataDir) || !strings.Contains(err.Error(), "the same as this process") {
		t.Errorf("got %v", err)
	}
	lock(t, connect(t, s), "unaffected")
}

func TestFailedStartReleasesResources(t *testing.T) {
	t.Parallel()
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	testenv.Must(t, err)
	defer taken.Close()
	cfg := single(t)
	cfg.Registerer = prometheus.NewRegistry()
	cfg.Settings["http-listen"], cfg.Settings["nats-listen"] = nodetest.FreeAddr(t), taken.Addr().String()
	if _, err := Start(t.Context(), cfg); err == nil || !strings.Contains(err.Error(), `Config.Settings["nats-listen"] `+taken.Addr().String()) {
		t.Fatalf("got %v", err)
	}
	delete(cfg.Settings, "nats-listen")
	startReady(t, cfg)
}

func TestReadyNamesFailedCheck(t *testing.T) {
	t.Parallel()
	addrs := testenv.Addresses(t, 2)
	s := start(t, Config{Name: "n1", DataDir: t.TempDir(), Peers: []string{"n1=" + addrs[0], "n2=" + addrs[1]}})
	testenv.Must(t, testenv.Poll("the missing member in the error", func() error {
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()
		if err := s.Ready(ctx); !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "n2") {
			return errors.Join(errors.New("unexpected result"), err)
		}
		return nil
	}))
	waiting := make(chan error)
	go func() { waiting <- s.Ready(bounded(t)) }()
	testenv.Must(t, s.Stop(bounded(t)))
	if err := <-waiting; !errors.Is(err, ErrStopped) {
		t.Errorf("Ready during Stop: %v", err)
	}
}

// The client's timeout and TTL exceed the test's timeout, so the node must not wait for them.
func TestFailureEndsNodeAndItsLocks(t *testing.T) {
	t.Parallel()
	s := startReady(t, single(t))
	l := lock(t, connect(t, s, client.WithTimeout(time.Hour)), "orders")
	s.node.Fail(io.ErrShortWrite)
	select {
	case <-s.Done():
	case <-bounded(t).Done():
		t.Fatal("the node did not stop")
	}
	if l.Context().Err() == nil {
		t.Error("the lock's context is not canceled")
	}
	code, _ := request(s.Handler(), "GET", "/livez")
	wantStatus(t, "/livez", code, http.StatusServiceUnavailable)
	for what, err := range map[string]error{"Err": s.Err(), "Stop": s.Stop(t.Context()), "Ready": s.Ready(t.Context())} {
		if !errors.Is(err, io.ErrShortWrite) {
			t.Errorf("%s: %v", what, err)
		}
	}
}

func TestStopWithExpiredContextStillReleasesDataDir(t *testing.T) {
	t.Parallel()
	cfg := single(t)
	s := startReady(t, cfg)
	first := lock(t, connect(t, s, client.WithTimeout(time.Hour)), "orders")
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := s.Stop(ctx); err != nil && !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
	select {
	case <-s.Done():
	case <-bounded(t).Done():
		t.Fatal("the node did not stop")
	}
	if next := lock(t, connect(t, startReady(t, cfg)), "invoices"); next.Fence() <= first.Fence() {
		t.Errorf("fencing token %d follows %d", next.Fence(), first.Fence())
	}
}

// nats-server#5663 and etcd#9533: a shutdown before the server is ready panics or hangs.
func TestStopRightAfterStart(t *testing.T) {
	t.Parallel()
	cfg := single(t)
	for range 2 {
		testenv.Must(t, start(t, cfg).Stop(bounded(t)))
	}
	lock(t, connect(t, startReady(t, cfg)), "orders")
}
