package natsserver

import (
	"bufio"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"net/http/httptest"
	"net/url"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/test/repo/libsource"
	"github.com/coordd/coordd/internal/test/testenv"
)

// plainServer is a nats-server that records its errors.
type plainServer struct {
	server     *server.Server
	*logBridge // discards the other levels

	mu     sync.Mutex
	errors []string
}

func (s *plainServer) Errorf(format string, v ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.errors = append(s.errors, fmt.Sprintf(format, v...))
}

func startPlainServer(t *testing.T, opt *server.Options) *plainServer {
	t.Helper()
	opt.Host = "127.0.0.1"
	opt.Port = server.RANDOM_PORT
	opt.NoSigs = true
	opt.Cluster.Name = "test"
	opt.Cluster.Host = "127.0.0.1"
	opt.Cluster.Port = server.RANDOM_PORT
	ns, err := server.NewServer(opt)
	testenv.Must(t, err)
	s := &plainServer{server: ns, logBridge: newLogBridge(nil)}
	ns.SetLogger(s, false, false)
	ns.Start()
	t.Cleanup(ns.WaitForShutdown)
	t.Cleanup(ns.Shutdown)
	if !ns.ReadyForConnections(testenv.Timeout) {
		t.Fatal("ReadyForConnections returned false, want true")
	}
	return s
}

// wantError waits for a matching error, and then discards all errors.
func (s *plainServer) wantError(t *testing.T, name string, matches func(string) bool) {
	t.Helper()
	testenv.Eventually(t, "an error of nats-server that matches "+name+" in nats_private.go", func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		if !slices.ContainsFunc(s.errors, matches) {
			return false
		}
		s.errors = nil
		return true
	})
}

func TestNATSLogsKnownAccessErrors(t *testing.T) {
	t.Parallel()
	none := &server.Permissions{Publish: &server.SubjectPermission{Deny: []string{">"}}}
	s := startPlainServer(t, &server.Options{Users: []*server.User{{Username: "u", Password: "p", Permissions: none}}})
	rejectLogin := func(options ...nats.Option) {
		if nc, err := nats.Connect(s.server.ClientURL(), append(options, nats.UserInfo("u", "wrong"))...); err == nil {
			nc.Close()
			t.Fatal("Connect with a wrong password returned nil, want an error")
		}
	}
	rejectLogin()
	s.wantError(t, "isAccessFailure", func(msg string) bool { return isAccessFailure(msg) && !isInProcessLoginFailure(msg) })
	rejectLogin(nats.InProcessServer(loginConnProvider{s.server}))
	s.wantError(t, "isInProcessLoginFailure", isInProcessLoginFailure)

	nc, err := nats.Connect(s.server.ClientURL(), nats.UserInfo("u", "p"), nats.Timeout(testenv.Timeout),
		nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}))
	testenv.Must(t, err)
	defer nc.Close()
	testenv.Must(t, nc.Publish("other", nil))
	s.wantError(t, "isAccessFailure", isAccessFailure)
	testenv.Must(t, nc.Publish(subjects.ClusterStatus, nil))
	s.wantError(t, "isStatusDenial", isStatusDenial)
}

func TestNATSLogsKnownRouteErrors(t *testing.T) {
	t.Parallel()
	s := startPlainServer(t, &server.Options{Cluster: server.ClusterOpts{Username: routeUser, Password: "id"}})
	route := &url.URL{Scheme: "nats-route", User: url.UserPassword(routeUser, "other"), Host: s.server.ClusterAddr().String()}
	peer := startPlainServer(t, &server.Options{Routes: []*url.URL{route}})
	s.wantError(t, "isRouteRejection", isRouteRejection)
	peer.wantError(t, "isRouteRejection", isRouteRejection)
	s.server.Shutdown()
	peer.wantError(t, "routeDown", routeDown.MatchString)
}

func TestNATSLogsKnownHandshakeErrors(t *testing.T) {
	t.Parallel()
	https := httptest.NewTLSServer(nil) // provides a certificate
	https.Close()
	config := &tls.Config{Certificates: https.TLS.Certificates}
	timeout := testenv.Timeout.Seconds()
	s := startPlainServer(t, &server.Options{
		TLSConfig: config, TLSTimeout: timeout, Cluster: server.ClusterOpts{TLSConfig: config, TLSTimeout: timeout},
	})
	dial := func(address net.Addr) net.Conn {
		conn, err := net.Dial("tcp", address.String())
		testenv.Must(t, err)
		t.Cleanup(func() { conn.Close() })
		testenv.Must(t, conn.SetDeadline(time.Now().Add(testenv.Timeout)))
		return conn
	}
	wantHandshakeError := func(wantRoute, wantDisconnect bool) {
		t.Helper()
		s.wantError(t, "handshakeError and disconnected", func(msg string) bool {
			route, cause, ok := parseHandshakeError(msg)
			return ok && route == wantRoute && disconnected.MatchString(cause) == wantDisconnect
		})
	}
	distrust := func(conn net.Conn) {
		if tls.Client(conn, &tls.Config{RootCAs: x509.NewCertPool(), ServerName: "127.0.0.1"}).Handshake() == nil {
			t.Fatal("Handshake without a CA returned nil, want an error")
		}
	}
	client := dial(s.server.Addr())
	_, err := bufio.NewReader(client).ReadString('\n') // the greeting
	testenv.Must(t, err)
	distrust(client)
	wantHandshakeError(false, false)
	distrust(dial(s.server.ClusterAddr()))
	wantHandshakeError(true, false)
	testenv.Must(t, dial(s.server.ClusterAddr()).Close())
	wantHandshakeError(true, true)
}

func TestNATSHasKnownMessages(t *testing.T) {
	t.Parallel()
	const systemSubscription = "Unknown account %q for remote subject %q"
	libsource.WantPrefixes(t, "github.com/nats-io/nats-server/v2/server", "nats_private.go",
		msgRouteCertUnverified, msgPlainPasswords, msgSlowRead, systemSubscription, "TLS handshake timeout", "Error flushing: %v")
	if msg := fmt.Sprintf(systemSubscription, server.DEFAULT_SYSTEM_ACCOUNT, "s"); !isSystemSubscription(msg) {
		t.Errorf("isSystemSubscription(%q) returned false, want true; update nats_private.go", msg)
	}
}
