package natsserver

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/base/dns"
	"github.com/coordd/coordd/internal/natsserver/certlogin"
	"github.com/coordd/coordd/internal/ports"
	"github.com/coordd/coordd/internal/protocol/natsconn"
	"github.com/coordd/coordd/internal/protocol/verb"
)

// maxPayloadBytes is the server's limit. The margin lets an oversized request reach the service,
// which rejects it with a clear error, and lets a response be larger than its request.
const maxPayloadBytes = 2 * verb.MaxRequestBytes

const (
	pingInterval = 5 * time.Second
	maxPingsOut  = 2
	// idlePingInterval is how long a client may be silent before the server pings it. A ping costs
	// as much as a renewal, so the interval exceeds the renewal interval of the default TTL.
	idlePingInterval = 15 * time.Second
	// dialTimeout is the timeout for a connection attempt to an external server.
	dialTimeout = 2 * time.Second
	// embeddedTimeout limits waits for the embedded server. It is long because the server is slow only
	// when the whole process is slow, and that should not cause startup to fail.
	embeddedTimeout = time.Minute
	// writeTimeout is the write timeout for a node's connection.
	writeTimeout = 2 * time.Second
	// readyPoll is the polling interval of Ready; nats-server has no notification for routes.
	readyPoll = 10 * time.Millisecond
	// defaultStopTimeout is the default of Config.StopTimeout.
	defaultStopTimeout = 500 * time.Millisecond
	// lameDuckGrace is the delay between notifying clients and closing the first connection, in
	// which they can move to another member.
	lameDuckGrace = 200 * time.Millisecond
	// teardownTimeout is how long Stop waits for closed connections to end. nats-server cannot
	// interrupt a write to a client or route that has stopped reading.
	teardownTimeout = 500 * time.Millisecond
)

// ErrPortInUse is wrapped by the error from Start when a listen address is in use.
var ErrPortInUse = errors.New("address already in use")

// Config configures the listeners and routes of the embedded server.
type Config struct {
	Name        string // node name; unique in the cluster
	ClusterName string // coordd cluster name; the same on all members
	Listen      string // host:port for clients; port 0 picks a free port
	MaxClients  int    // client connection limit; 0: nats-server's default
	// AffordableClients lowers MaxClients for a server with users, given the open connections. May be nil.
	AffordableClients func(open int) int
	RouteListen       string   // host:port for routes; empty disables routes
	Advertise         string   // host:port advertised to clients; default: Listen
	RouteAdvert       string   // host:port advertised to other servers; default: RouteListen
	Routes            []string // host:port of the other servers; this server's address is skipped
	// Identified restricts routes to one cluster ID. The server dials routes only after SetCluster.
	// It accepts routes with the same ID and, unless MayBootstrap is set, any route before
	// SetCluster.
	// Without this check, bootstrapping a new cluster with the same name at an old member's address
	// would merge the two NATS clusters, and two leaders would respond to the same requests. The
	// check separates clusters; it is not a security measure.
	Identified bool
	// MayBootstrap indicates that the node may bootstrap a cluster on its own. The server then accepts
	// no routes until it knows its cluster ID.
	MayBootstrap bool

	ClientTLS       *tls.Config // nil disables TLS
	ClientPlaintext bool        // with ClientTLS, also accept plaintext clients
	BeforeHandshake func()      // optional; called after a client's hello, and requires Trust
	// RouteTLS applies to both ends of a route; nil disables TLS. Its VerifyConnection is called
	// again for inbound routes whenever the routes change.
	RouteTLS *tls.Config
	// HandshakeFailed, if not nil, is called for each failed TLS handshake. kind is "nats" for a
	// client and "route" for a route.
	HandshakeFailed func(kind string)

	// Overloaded, if not nil, receives the namespace of a client that is closed because of a limit.
	Overloaded func(namespace string)
	// LoggedIn, if not nil, receives each login of a network client that is in Access.Users.
	LoggedIn func(user string, conn uint64)
	// MemoryLimit is the memory of the process, which bounds the output for slow clients. 0 means none.
	MemoryLimit uint64

	Access *Access // nil disables authentication
	// DefaultNamespace serves the lookups of users, and must not block. Nil selects the global default.
	DefaultNamespace func(user string) (ns string, known bool)
	// Trust returns the current CAs of client certificates. Certificate users require Trust, and Trust
	// requires ClientTLS.
	Trust func() *certlogin.Trust

	StopTimeout time.Duration // how long Stop may take to disconnect clients; default: 500 ms

	Logger hclog.Logger // optional
}

// Server is an embedded NATS server.
type Server struct {
	cfg Config
	srv *server.Server
	log *logBridge

	routeAuth routeAuth

	secret      string // password of NodeUser
	logins      *logins
	nodeAccount *server.Account
	lookups     *nats.Conn // serves namespace lookups; nil without a users file

	mu   sync.Mutex
	opts *server.Options // last options passed to the server; cloned before each change

	// loggingIn is read-locked by in-process logins, and write-locked by reloads. With an operator, a
	// reload rejects each connection that has not sent its login yet. Acquire it after mu.
	loggingIn sync.RWMutex

	stopOnce sync.Once
	stopped  chan struct{} // closed when the shutdown is complete
}

// Start starts a server and returns once its listeners are bound. Routes connect in the background;
// see [Server.Ready]. If an address is in use, the error wraps ErrPortInUse and names the listener
// and the address.
func Start(cfg Config) (*Server, error) {
	opts, err := options(cfg)
	if err != nil {
		return nil, err
	}
	s := &Server{
		cfg:       cfg,
		routeAuth: routeAuth{mayBootstrap: cfg.MayBootstrap},
		secret:    newSecret(),
		logins:    newLogins(),
		stopped:   make(chan struct{}),
	}
	s.secureRoutes(opts, cfg.RouteTLS)
	if cfg.Trust != nil {
		s.logins.trust = cfg.Trust
		s.requestCertificates(opts)
	}
	if cfg.Access != nil {
		if err := cfg.Access.apply(opts, s.secret); err != nil {
			return nil, err
		}
	}
	if cfg.Identified {
		opts.CustomRouterAuthentication = &s.routeAuth
	}
	// nats-server reports listen failures only asynchronously, through its logger. Check the port
	// first to return a specific error. waitListening still catches the log message if another
	// process binds the port in between.
	if err := checkFree("clients", cfg.Listen); err != nil {
		return nil, err
	}
	if cfg.RouteListen != "" {
		if err := checkFree("routes", cfg.RouteListen); err != nil {
			return nil, err
		}
	}
	if cfg.Access != nil && cfg.Access.Operator == nil && cfg.MaxClients > 0 {
		s.logins.shares = s.shareClients()
		opts.MaxConn += spareClients(cfg.MaxClients)
	}
	srv, err := server.NewServer(opts)
	if err != nil {
		return nil, fmt.Errorf("nats server: invalid options: %w", err)
	}
	if cfg.Access != nil && cfg.Access.Operator == nil {
		// Set this after NewServer. Otherwise the server would register no users, and on every
		// reload would treat each client as having moved to another account.
		s.logins.set(opts, cfg.Access)
		opts.CustomClientAuthentication = s.logins
	}
	s.srv = srv
	s.log = newLogBridge(cfg.Logger)
	s.logins.log = s.log
	s.logins.loggedIn = cfg.LoggedIn
	s.opts = opts.Clone()
	s.log.handshakeFailed = cfg.HandshakeFailed
	srv.SetLoggerV2(s.log, s.log.debug, false, false)
	srv.Start()
	if err := s.waitListening(); err != nil {
		srv.Shutdown()
		srv.WaitForShutdown()
		return nil, err
	}
	s.nodeAccount = s.account()
	s.opts.TrustedKeys = nil // derived from the operator; a reload must not set both
	// A reload must specify the ports that were actually bound.
	if a, ok := srv.Addr().(*net.TCPAddr); ok {
		s.opts.Port = a.Port
	}
	if a := srv.ClusterAddr(); a != nil {
		s.opts.Cluster.Port = a.Port
	}
	if cfg.Access != nil && cfg.Access.Operator == nil {
		if err := s.serveNamespaces(); err != nil {
			srv.Shutdown()
			srv.WaitForShutdown()
			return nil, err
		}
	}
	if cfg.MemoryLimit > 0 {
		go s.limitUnreadOutput(cfg.MemoryLimit)
	}
	return s, nil
}

// waitListening waits until both listeners are bound or one of them has failed.
func (s *Server) waitListening() error {
	deadline := time.NewTimer(embeddedTimeout)
	defer deadline.Stop()
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for {
		if s.srv.Addr() != nil && (s.cfg.RouteListen == "" || s.srv.ClusterAddr() != nil) {
			return nil
		}
		select {
		case msg := <-s.log.fatal:
			if isPortInUse(msg) {
				return fmt.Errorf("nats server: %s: %w", msg, ErrPortInUse)
			}
			return fmt.Errorf("nats server: %s", msg)
		case <-deadline.C:
			return fmt.Errorf("nats server: not listening on %s after %v", s.cfg.Listen, embeddedTimeout)
		case <-tick.C:
		}
	}
}

func checkFree(label, addr string) error {
	err := ports.Probe(addr)
	if err == nil {
		return nil
	}
	if errors.Is(err, syscall.EADDRINUSE) {
		return fmt.Errorf("nats server: failed to listen for %s on %s: %w", label, addr, ErrPortInUse)
	}
	return fmt.Errorf("nats server: failed to listen for %s: %w", label, err)
}

func options(cfg Config) (*server.Options, error) {
	if cfg.Name == "" || cfg.ClusterName == "" {
		return nil, errors.New("nats server: name and cluster name are required")
	}
	host, port, err := splitListen(cfg.Listen)
	if err != nil {
		return nil, fmt.Errorf("nats server: invalid client address %q: %w", cfg.Listen, err)
	}
	opts := &server.Options{
		ServerName: tokenName(cfg.Name),
		Host:       host, Port: port,
		ClientAdvertise: cfg.Advertise,
		NoSigs:          true,
		NoLog:           true,
		MaxPayload:      maxPayloadBytes,
		MaxConn:         cfg.MaxClients,
		PingInterval:    idlePingInterval,
		MaxPingsOut:     maxPingsOut,
		// A slow client must not delay the leader's responses to other clients. Messages that do
		// not fit its buffer are dropped, and the client retries.
		NoFastProducerStall: true,
		// Every reply subject is used once, so the routing cache never hits, and each new inbox scans it.
		NoSublistCache: true,
		// coordd uses no system events, and nats-server has a data race in the event that reports a
		// rejected route. An operator's system account is not affected.
		NoSystemAccount: true,
		// Report an unreachable member once, not every second. The peer transport reports it too.
		ReconnectErrorReports: 600,
		LameDuckDuration:      cfg.stopTimeout(),
		LameDuckGracePeriod:   min(lameDuckGrace, cfg.stopTimeout()/2),
		TLSConfig:             cfg.ClientTLS,
		TLS:                   cfg.ClientTLS != nil,
		TLSVerify:             cfg.ClientTLS != nil && cfg.ClientTLS.ClientAuth == tls.RequireAndVerifyClientCert,
	}
	if cfg.ClientTLS != nil {
		opts.TLSTimeout = 5
		opts.AllowNonTLS = cfg.ClientPlaintext
	}
	if cfg.RouteListen == "" {
		return opts, nil
	}
	rhost, rport, err := splitListen(cfg.RouteListen)
	if err != nil {
		return nil, fmt.Errorf("nats server: invalid route address %q: %w", cfg.RouteListen, err)
	}
	// Servers advertise each other's client addresses. Do not advertise a loopback address to
	// remote clients: it would point to their own host, where an unrelated server could receive
	// their passwords.
	advertised := host
	if cfg.Advertise != "" {
		advertised, _, _ = net.SplitHostPort(cfg.Advertise)
	}
	opts.Cluster = server.ClusterOpts{
		NoAdvertise: natsconn.IsLoopback(advertised) && !natsconn.IsLoopback(rhost),
		Name:        tokenName(cfg.ClusterName),
		Host:        rhost, Port: rport,
		Advertise:    cfg.RouteAdvert,
		PingInterval: pingInterval,
		MaxPingsOut:  maxPingsOut,
		// A single connection per pair of servers keeps subscriptions and messages in order, which
		// the leader's probe relies on.
		PoolSize: -1,
	}
	opts.Cluster.Permissions = routePermissions()
	if cfg.Identified {
		// routeAuth makes the decision. Setting a user name makes nats-server close connections
		// that do not authenticate.
		opts.Cluster.Username = routeUser
	}
	if opts.Routes, err = routeURLs(cfg, ""); err != nil {
		return nil, err
	}
	return opts, nil
}

// splitListen splits host:port, and maps port 0 to server.RANDOM_PORT.
func splitListen(addr string) (host string, port int, err error) {
	host, p, err := net.SplitHostPort(addr)
	if err != nil {
		return "", 0, err
	}
	port, err = strconv.Atoi(p)
	if err != nil || port < 0 || port > 65535 {
		return "", 0, fmt.Errorf("invalid port %q: must be between 0 and 65535", p)
	}
	if port == 0 {
		port = server.RANDOM_PORT
	}
	if host == "" {
		host = "0.0.0.0"
	}
	return host, port, nil
}

// tokenName replaces spaces, which nats-server does not allow in server and cluster names.
func tokenName(name string) string { return strings.Join(strings.Fields(name), "_") }

// routeURLs returns the route URLs. With Config.Identified they carry the cluster ID, and there are
// none while the ID is unknown.
func routeURLs(cfg Config, cluster string) ([]*url.URL, error) {
	var urls []*url.URL
	var user *url.Userinfo
	if cfg.Identified {
		user = url.UserPassword(routeUser, cluster)
	}
	for _, addr := range cfg.Routes {
		addr = strings.TrimPrefix(strings.TrimSpace(addr), "nats://")
		addr = strings.TrimPrefix(addr, "nats-route://")
		if addr == "" || addr == cfg.RouteListen || addr == cfg.RouteAdvert {
			continue
		}
		if _, _, err := net.SplitHostPort(addr); err != nil {
			return nil, fmt.Errorf("nats server: invalid route %q: %w", addr, err)
		}
		urls = append(urls, &url.URL{Scheme: "nats-route", Host: dns.Absolute(addr), User: user})
	}
	if cfg.Identified && cluster == "" {
		return nil, nil
	}
	// A reload sorts the active list in place while the server's goroutines read it. Presorting
	// avoids that data race, because sorting a sorted list writes nothing.
	slices.SortFunc(urls, func(a, b *url.URL) int { return strings.Compare(a.String(), b.String()) })
	return urls, nil
}

// SetRoutes replaces the route addresses of the other members. Removed addresses are no longer
// retried.
func (s *Server) SetRoutes(addrs []string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.setRoutesLocked(addrs)
}

func (s *Server) setRoutesLocked(addrs []string) error {
	if s.cfg.RouteListen == "" {
		return errors.New("nats server: cannot set routes without a route listener")
	}
	cfg := s.cfg
	cfg.Routes = slices.Clone(addrs)
	urls, err := routeURLs(cfg, s.routeAuth.cluster())
	if err != nil {
		return err
	}
	if err := s.reload("failed to set routes", func(next *server.Options) { next.Routes = urls }); err != nil {
		return err
	}
	s.cfg.Routes = cfg.Routes
	return nil
}

// Remotes returns the sorted names of the servers that have an established route.
func (s *Server) Remotes() []string {
	rz, err := s.srv.Routez(nil)
	if err != nil {
		return nil
	}
	var names []string
	for _, r := range rz.Routes {
		if r.RemoteName != "" && !slices.Contains(names, r.RemoteName) {
			names = append(names, r.RemoteName)
		}
	}
	slices.Sort(names)
	return names
}

// Ready waits until routes to at least n other servers are up, or ctx is done.
func (s *Server) Ready(ctx context.Context, n int) error {
	tick := time.NewTicker(readyPoll)
	defer tick.Stop()
	for s.srv.NumRemotes() < n {
		select {
		case <-ctx.Done():
			return fmt.Errorf("nats server: routes to only %d of %d servers are up: %w", s.srv.NumRemotes(), n, ctx.Err())
		case <-tick.C:
		}
	}
	return nil
}

// Interest reports whether a subject has a subscriber on any member's server. The server routes
// messages from the same subscription list, so a message is dropped if Interest is false for its
// subject.
func (s *Server) Interest(subject string) bool {
	return s.nodeAccount.SubscriptionInterest(subject)
}

// ClientURL returns the URL of the client listener, with the bound port.
func (s *Server) ClientURL() string { return s.srv.ClientURL() }

// RouteAddr returns the bound address of the route listener, or "" if there is none.
func (s *Server) RouteAddr() string {
	if a := s.srv.ClusterAddr(); a != nil {
		return a.String()
	}
	return ""
}

// stopTimeout returns the effective StopTimeout. nats-server needs room for a grace period in it.
func (c *Config) stopTimeout() time.Duration {
	return max(cmp.Or(c.StopTimeout, defaultStopTimeout), time.Millisecond)
}

// Stop asks clients to reconnect to another server, and closes their connections one by one. It
// closes all remaining connections after Config.StopTimeout, or when ctx is done. Later calls do
// nothing.
func (s *Server) Stop(ctx context.Context) error {
	var err error
	s.stopOnce.Do(func() {
		if s.lookups != nil {
			s.lookups.Close()
		}
		go func() {
			defer close(s.stopped)
			s.srv.LameDuckShutdown()
			s.srv.WaitForShutdown()
		}()
		if !s.awaitClients(ctx) {
			err = fmt.Errorf("nats server: graceful shutdown failed: %w", ctx.Err())
		}
		go s.srv.Shutdown() // closes the listeners first; Wait covers the rest
		select {
		case <-s.stopped:
		case <-time.After(teardownTimeout):
			s.log.out.Warn("not waiting for NATS connections that have stopped reading")
		}
	})
	return err
}

// awaitClients waits until no client is connected or StopTimeout has passed. It returns false if
// ctx is done first.
func (s *Server) awaitClients(ctx context.Context) bool {
	timeout := time.NewTimer(s.cfg.stopTimeout())
	defer timeout.Stop()
	tick := time.NewTicker(readyPoll)
	defer tick.Stop()
	for s.srv.NumClients() > 0 {
		select {
		case <-tick.C:
		case <-timeout.C:
			return true
		case <-ctx.Done():
			return false
		}
	}
	return true
}

// Wait waits until the goroutines and connections of a stopped server have ended.
func (s *Server) Wait() { <-s.stopped }
