package daemon_test

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
	"github.com/coordd/coordd/pkg/transport/credentials/credentialstest"
)

// withTLS configures a member's certificate files.
func withTLS(t *testing.T, cfg *config.Config, a credentialstest.Authority, others ...credentialstest.Authority) {
	t.Helper()
	if cfg.NodeTLSCert == "" {
		cfg.Cluster = a.Cluster()
		files := a.Files(t, t.TempDir(), cfg.Name, others...)
		cfg.NodeTLSCert, cfg.NodeTLSKey, cfg.NodeTLSCA = files.Cert, files.Key, files.Authority
	}
}

func TestTLSEndpointsOfOneNode(t *testing.T) {
	t.Parallel()
	a := credentialstest.New(t, "prod")
	cfg := nodetest.SingleConfig(t, "n1")
	cfg.NATSClusterListen = nodetest.FreeAddr(t)
	withTLS(t, &cfg, a)
	r := nodetest.Start(t, cfg)
	r.WaitReady() // without TLS, which is allowed on loopback
	checkTLSEndpoints(t, r, a)
}

// checkTLSEndpoints checks the NATS and HTTP addresses of a node with a certificate from a.
func checkTLSEndpoints(t *testing.T, r *nodetest.Node, a credentialstest.Authority) {
	t.Helper()
	if _, err := nats.Connect("nats://"+r.Config().NATSListen, nats.MaxReconnects(0), nats.Timeout(nodetest.RequestTimeout)); err == nil || !strings.Contains(err.Error(), "x509: certificate signed by unknown authority") {
		t.Errorf("NATS without the CA: %v", err)
	}
	nc, err := nats.Connect("nats://"+r.Config().NATSListen, nats.RootCAs(r.Config().NodeTLSCA), nats.Timeout(nodetest.RequestTimeout))
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	if msg := nodetest.Request(t, nc, "coord.v1.default.session.open", `{"ttl":"5s"}`); msg.Header.Get("Nats-Service-Error") != "" {
		t.Errorf("session.open: %s", msg.Data)
	}
	if got := r.HTTPURL(); got != "https://"+r.Config().HTTPListen {
		t.Errorf("http_url %s", got)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(a.Cert)
	web := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{RootCAs: roots}}}
	want := fmt.Sprintf("coordd_tls_certificate_expiry_timestamp_seconds{kind=\"node\"} %g", float64(r.Credentials().NotAfter().Unix()))
	// A scrape can time out on a busy machine.
	testenv.Must(t, testenv.Poll(want, func() error {
		resp, err := web.Get(r.HTTPURL() + "/metrics")
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		text, err := io.ReadAll(resp.Body)
		if err == nil && !strings.Contains(string(text), want) {
			return fmt.Errorf("GET /metrics returned %s: %.200s", resp.Status, text)
		}
		return err
	}))
}
