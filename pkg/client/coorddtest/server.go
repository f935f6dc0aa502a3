package coorddtest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/service"
	"github.com/coordd/coordd/pkg/client"
	"github.com/coordd/coordd/pkg/client/internal/clock"
)

// realTimeout is the timeout for real-time waits. It is far longer than any wait should take.
const realTimeout = time.Minute

// Server is an in-process coordd service with its own virtual clock. It is safe for concurrent use.
type Server struct {
	cfg    settings
	bubble string // see currentBubble
	fail   func(format string, args ...any)

	nats        *server.Server
	time        *timeline
	node        *localNode
	svc         *service.Service
	serviceConn *nats.Conn
	relay       *relay

	advanceMu sync.Mutex // held while time advances or the leader changes

	mu      sync.Mutex
	clients []*clientState
	closed  bool
	pending sync.WaitGroup // catchUp and followRealTime goroutines
	stop    chan struct{}
}

// clientState is the server's state for one client.
type clientState struct {
	name   string
	client *client.Client // nil for a client that connects with Options
	clock  *clientClock
	dialer *dialer
}

type settings struct {
	namespace string
	flowing   bool
}

// Option configures [New] and [Start].
type Option func(*settings)

// Namespace sets the namespace of the server's clients and of the names passed to its methods. The
// default is "default".
func Namespace(ns string) Option { return func(s *settings) { s.namespace = ns } }

// Flowing makes virtual time also advance at the rate of real time. Use it in tests and examples
// that wait briefly and do not depend on exact timing.
func Flowing() Option { return func(s *settings) { s.flowing = true } }

// New starts a server for a test. The server and its clients are closed when the test ends. Any
// error in the server's methods fails the test.
func New(t testing.TB, opts ...Option) *Server {
	t.Helper()
	if currentBubble() != "" {
		rejectParallel(t)
	}
	s, err := Start(opts...)
	if err != nil {
		t.Fatalf("coorddtest: %v", err)
	}
	s.fail = func(format string, args ...any) { t.Helper(); t.Fatalf("coorddtest: "+format, args...) }
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Errorf("coorddtest: failed to close server: %v", err)
		}
	})
	return s
}

// Start starts a server outside a test, for instance in an example. It is like [New], except that
// the server's methods panic on errors and the caller must call [Server.Close].
func Start(opts ...Option) (*Server, error) {
	bubble := currentBubble()
	if err := acquireTimerPool(bubble); err != nil {
		return nil, err
	}
	s := &Server{cfg: settings{namespace: "default"}, time: newTimeline(), stop: make(chan struct{}), bubble: bubble,
		fail: func(format string, args ...any) { panic("coorddtest: " + fmt.Sprintf(format, args...)) }}
	for _, o := range opts {
		o(&s.cfg)
	}
	sm := service.NewStateMachine(machine.NewReplica())
	s.node = newLocalNode(sm, s.time)
	if err := s.start(sm); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	if s.cfg.flowing {
		s.pending.Go(s.followRealTime)
	}
	return s, nil
}

// Clients and the service use separate NATS accounts, so all traffic between them goes through the
// relay.
const serviceUser = "service"

func (s *Server) start(sm *service.StateMachine) (err error) {
	clients, own := server.NewAccount("clients"), server.NewAccount("service")
	s.nats, err = server.NewServer(&server.Options{
		ServerName:      "coorddtest",
		DontListen:      true,
		NoLog:           true,
		NoSigs:          true,
		NoSystemAccount: true,
		AuthTimeout:     realTimeout.Seconds(),
		Accounts:        []*server.Account{clients, own},
		NoAuthUser:      "client",
		Users: []*server.User{
			{Username: "client", Password: "client", Account: clients},
			{Username: serviceUser, Password: serviceUser, Account: own},
		},
	})
	if err != nil {
		return err
	}
	s.nats.Start()
	if !s.nats.ReadyForConnections(realTimeout) {
		return errors.New("NATS server failed to start")
	}
	connect := func(opts ...nats.Option) (*nats.Conn, error) {
		return nats.Connect("", append(opts, nats.InProcessServer(s.nats),
			nats.Timeout(realTimeout), nats.NoReconnect(), nats.ReconnectBufSize(-1))...)
	}
	asService := nats.UserInfo(serviceUser, serviceUser)
	if s.serviceConn, err = connect(asService); err != nil {
		return err
	}
	out, err := connect(nats.NoEcho())
	if err != nil {
		return err
	}
	in, err := connect(asService, nats.NoEcho())
	if err != nil {
		out.Close()
		return err
	}
	s.relay = newRelay(out, in)
	s.relay.onLost = s.catchUp
	if err := s.relay.start(); err != nil {
		return err
	}
	// Disable probes and keepalive batching, which would depend on real time.
	s.svc, err = service.New(service.Config{
		Node:               s.node,
		StateMachine:       sm,
		Conn:               s.serviceConn,
		Name:               nodeName,
		ClusterName:        "coorddtest",
		WallClock:          s.time.wall,
		ElectionTimeoutMax: electionTimeout,
		Timing:             service.Timing{KeepaliveWindow: 1, NATSLost: time.Hour, ProbeInterval: time.Hour},
	})
	if err != nil {
		return err
	}
	if err := s.svc.Start(); err != nil {
		return err
	}
	s.node.elect()
	return s.await("the service to start", s.svc.Serving)
}

// await polls ok in real time until it returns true.
func (s *Server) await(what string, ok func() bool) error {
	limit := time.Now().Add(realTimeout)
	for !ok() {
		if time.Now().After(limit) {
			return fmt.Errorf("timed out after %v waiting for %s", realTimeout, what)
		}
		time.Sleep(100 * time.Microsecond)
	}
	return nil
}

// Close closes the clients created by [Server.Client] and then stops the server. Calling it again
// has no effect.
func (s *Server) Close() error {
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		return nil
	}
	s.closed = true
	clients := slices.Clone(s.clients)
	s.mu.Unlock()
	close(s.stop)
	s.pending.Wait()

	var errs []error
	for _, g := range clients {
		g.resume()
	}
	for _, g := range clients {
		if g.client != nil {
			errs = append(errs, g.client.Close())
		}
	}
	ctx, cancel := context.WithTimeout(context.Background(), realTimeout)
	defer cancel()
	if s.svc != nil {
		errs = append(errs, s.svc.Stop(ctx))
	}
	s.node.stop()
	if s.relay != nil {
		s.relay.out.Close()
		s.relay.in.Close()
	}
	if s.serviceConn != nil {
		s.serviceConn.Close()
	}
	if s.nats != nil {
		s.nats.Shutdown()
		s.nats.WaitForShutdown()
	}
	if s.bubble != "" {
		releaseTimerPool()
	}
	return errors.Join(errs...)
}

// URL is the address to pass to [client.Connect] together with [Server.Options].
const URL = "nats://coorddtest"

// Client returns a new client that uses the server's namespace and virtual clock. Closing the
// server also closes the client.
func (s *Server) Client(opts ...client.Option) *client.Client {
	g, own := s.newClientState()
	c, err := client.Connect(context.Background(), URL, append(own, opts...)...)
	if err != nil {
		s.fail("failed to connect: %v", err)
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	g.client = c
	return c
}

// Options returns the options that a program under test passes to [client.Connect], together with
// [URL]. Call Options once per client. The client uses the server's virtual clock and cannot be
// paused. The program must close it before the server is closed.
func (s *Server) Options() []client.Option {
	_, own := s.newClientState()
	return own
}

func (s *Server) newClientState() (*clientState, []client.Option) {
	if currentBubble() != s.bubble {
		s.fail("a server and its clients must share a synctest bubble; start the server inside synctest.Test")
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	g := &clientState{name: fmt.Sprintf("c%d", len(s.clients)+1), clock: s.time.clock()}
	g.dialer = newDialer(s.nats, func() { g.clock.reconnected(s.relay.messages(g.name)) })
	s.clients = append(s.clients, g)
	return g, []client.Option{
		clock.Option(g.clock).(client.Option),
		client.WithNamespace(s.cfg.namespace),
		client.WithNATSOptions(nats.InProcessServer(g.dialer), nats.CustomInboxPrefix(inboxPrefix+g.name)),
		// These timeouts use real time, and must not expire when the test process stalls.
		client.WithNATSOptions(nats.Timeout(realTimeout), nats.FlusherTimeout(realTimeout)),
	}
}

// stateOf returns the state of a client created by this server, or nil.
func (s *Server) stateOf(c *client.Client) *clientState {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, g := range s.clients {
		if g.client == c && c != nil {
			return g
		}
	}
	return nil
}

// allClients returns a copy of the list of clients.
func (s *Server) allClients() []*clientState {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.clients)
}
