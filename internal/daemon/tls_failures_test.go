package daemon_test

import (
	"bufio"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
	"github.com/coordd/coordd/pkg/transport/credentials/credentialstest"
)

func handshakeFailures(kind string, count int) string {
	return fmt.Sprintf("coordd_tls_handshake_failures_total{kind=%q} %d\n", kind, count)
}

// visit connects to a listener, calls talk, and waits until the node closes the connection.
func visit(t *testing.T, kind, addr string, talk func(net.Conn)) {
	t.Helper()
	conn, err := net.Dial("tcp", addr)
	testenv.Must(t, err)
	defer conn.Close()
	testenv.Must(t, conn.SetDeadline(time.Now().Add(testenv.Timeout)))
	if kind == "nats" {
		_, err := bufio.NewReader(conn).ReadString('\n') // the greeting
		testenv.Must(t, err)
	}
	talk(conn)
	// Both calls fail if the node has already reset the connection.
	_ = conn.(*net.TCPConn).CloseWrite()
	_, _ = io.Copy(io.Discard, conn)
}

func TestFailedHandshakesAreVisibleOnEveryListener(t *testing.T) {
	t.Parallel()
	for _, transport := range config.PeerTransports {
		t.Run(transport, func(t *testing.T) {
			t.Parallel()
			cfg := nodetest.SingleConfig(t, "n1")
			cfg.PeerTransport = transport
			cfg.NATSClusterListen = nodetest.FreeAddr(t)
			withTLS(t, &cfg, credentialstest.New(t, "prod"))
			r := nodetest.Start(t, cfg)
			r.WaitReady()
			listeners := map[string]string{"peer": r.Transport().Addr(), "route": cfg.NATSClusterListen, "nats": cfg.NATSListen, "http": cfg.HTTPListen}
			for kind, addr := range listeners {
				visit(t, kind, addr, func(net.Conn) {})
				r.ExpectPage("/metrics", 200, handshakeFailures(kind, 0))
				visit(t, kind, addr, func(conn net.Conn) {
					err := tls.Client(conn, &tls.Config{ServerName: "localhost", RootCAs: x509.NewCertPool()}).Handshake()
					if err == nil {
						t.Errorf("%s handshake without the CA succeeded, want an error", kind)
					}
				})
				r.ExpectPage("/metrics", 200, handshakeFailures(kind, 1))
			}
			testenv.Eventually(t, "a log line for each listener", func() bool {
				return strings.Count(r.Log.String(), "bad certificate") == len(listeners)
			})
		})
	}
}

func TestFailedCertificateReloadIsVisible(t *testing.T) {
	t.Parallel()
	a := credentialstest.New(t, "prod")
	r := startProtected(t, a, true)
	tunables := config.Tunables{LogLevel: "debug", PhiThreshold: 16}
	testenv.Must(t, os.WriteFile(r.Config().NodeTLSCA, nil, 0o600))
	if err := r.Reload(func() (config.Tunables, error) { return tunables, r.Config().CheckTLS() }); err == nil {
		t.Error("Reload with an empty CA file succeeded, want an error")
	}
	if got := r.Service().Status().GetTls().GetReloadError(); !strings.Contains(got, "file is empty") {
		t.Errorf("status has reload_error %q, want the empty file", got)
	}
	r.ExpectPage("/metrics", 200, "\ncoordd_tls_reload_failed 1\n")

	a.Files(t, filepath.Dir(r.Config().NodeTLSCA), "n1")
	testenv.Must(t, r.Tune(tunables))
	r.ExpectPage("/metrics", 200, "\ncoordd_tls_reload_failed 0\n")
}

func TestExternalNATSCertificateProblemsAreVisible(t *testing.T) {
	t.Parallel()
	a := credentialstest.New(t, "prod")
	serverCreds := a.Member(t, "nats")
	addr := nodetest.FreeAddr(t)
	nodetest.StartExternalNATS(t, addr, server.Options{TLSConfig: serverCreds.Clients(true), TLSTimeout: testenv.Timeout.Seconds()})
	cfg := nodetest.ExternalConfig(t, "n1", "tls://"+addr, "")
	withTLS(t, &cfg, a)
	cfg.NATSLogin.CAFile = nodetest.UsersFile(t, string(a.Cert))
	r := nodetest.Start(t, cfg)
	r.WaitReady()
	r.ExpectPage("/metrics", 200, fmt.Sprintf(`expiry_timestamp_seconds{kind="external"} %g`, float64(serverCreds.NotAfter().Unix())))

	testenv.Must(t, os.WriteFile(cfg.NATSLogin.CAFile, nil, 0o600))
	r.CheckExternalCA()
	r.ExpectPage("/metrics", 200, "\ncoordd_tls_reload_failed 1\n")

	testenv.Must(t, os.WriteFile(cfg.NATSLogin.CAFile, credentialstest.New(t, "other").Cert, 0o600))
	testenv.Must(t, r.Conn().ForceReconnect())
	testenv.Eventually(t, "a log line for the handshake", func() bool { return strings.Contains(r.Log.String(), "TLS handshake with NATS failed") })
	if _, page := r.Get("/metrics"); strings.Contains(page, handshakeFailures("external", 0)) {
		t.Error("the metrics count no failed handshake with external NATS, want at least one")
	}

	// The node presents its last valid certificate while the files are unusable.
	testenv.Must(t, os.WriteFile(cfg.NodeTLSKey, nil, 0o600))
	testenv.Must(t, os.WriteFile(cfg.NATSLogin.CAFile, a.Cert, 0o600))
	testenv.Eventually(t, "the node to reconnect", r.Conn().IsConnected)
}
