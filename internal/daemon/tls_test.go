package daemon

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/pkg/transport/credentials"
	"github.com/coordd/coordd/pkg/transport/credentials/credentialstest"
)

// withTLS gives a member its files.
func withTLS(t *testing.T, cfg *Config, a credentialstest.Authority, others ...credentialstest.Authority) {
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
	cfg := SingleConfig(t, "n1")
	cfg.NATSClusterListen = FreeAddr(t)
	withTLS(t, &cfg, a)
	r := Start(t, cfg)
	r.WaitReady() // without TLS, which is allowed on loopback
	checkTLSEndpoints(t, r, a)
}

// checkTLSEndpoints checks the NATS and HTTP addresses of a node with a certificate from a.
func checkTLSEndpoints(t *testing.T, r *Node, a credentialstest.Authority) {
	t.Helper()
	if _, err := nats.Connect("nats://"+r.d.cfg.NATSListen, nats.MaxReconnects(0), nats.Timeout(RequestTimeout)); err == nil || !strings.Contains(err.Error(), "x509: certificate signed by unknown authority") {
		t.Errorf("NATS without the authority: %v", err)
	}
	nc, err := nats.Connect("nats://"+r.d.cfg.NATSListen, nats.RootCAs(r.d.cfg.NodeTLSCA), nats.Timeout(RequestTimeout))
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	if msg := Request(t, nc, "coord.v1.default.session.open", `{"ttl":"5s"}`); msg.Header.Get("Nats-Service-Error") != "" {
		t.Errorf("session.open: %s", msg.Data)
	}
	if got := r.d.httpURL(); got != "https://"+r.d.cfg.HTTPListen {
		t.Errorf("http_url %s", got)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(a.Cert)
	web := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{RootCAs: roots}}}
	resp, err := web.Get(r.d.httpURL() + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if want := fmt.Sprintf("coordd_tls_certificate_expiry_timestamp_seconds{kind=\"node\"} %g", float64(r.d.creds.Load().NotAfter().Unix())); err != nil || !strings.Contains(string(text), want) {
		t.Errorf("no %s in the metrics (%v)", want, err)
	}
}

// Each file that can't work is refused at the start, by the name of its setting.
func TestCertificatesThatCannotWork(t *testing.T) {
	t.Parallel()
	a := credentialstest.New(t, "coordd")
	other := credentialstest.New(t, "coordd")
	n1, n2, n3 := a.Files(t, t.TempDir(), "n1"), a.Files(t, t.TempDir(), "n2"), other.Files(t, t.TempDir(), "n1")
	for name, test := range map[string]struct {
		files         credentials.Config
		setting, want string
	}{
		"good":                     {n1, "", ""},
		"of another member":        {n2, "node-tls-cert", `it is for member "n2", and this is member "n1"`},
		"with another key":         {credentials.Config{Cert: n1.Cert, Key: n2.Key, Authority: n1.Authority}, "node-tls-key", "does not fit"},
		"with another authority":   {credentials.Config{Cert: n1.Cert, Key: n1.Key, Authority: n3.Authority}, "node-tls-cert", "give the authority that signed it"},
		"without a key":            {credentials.Config{Cert: n1.Cert, Authority: n1.Authority}, "node-tls-key", "is missing"},
		"with a missing authority": {credentials.Config{Cert: n1.Cert, Key: n1.Key, Authority: n1.Authority + "x"}, "node-tls-ca", "no such file"},
	} {
		c := valid(func(c *Config) {
			c.PeerListen, c.NodeTLSCert, c.NodeTLSKey, c.NodeTLSCA = "0.0.0.0:1", test.files.Cert, test.files.Key, test.files.Authority
		})
		err := c.Complete()
		if test.want == "" && err != nil || test.want != "" && (err == nil || !strings.HasPrefix(err.Error(), "--"+test.setting+": ") || !strings.Contains(err.Error(), test.want)) {
			t.Errorf("certificate %s: %v", name, err)
		}
	}
}

// From other machines nothing but the checks is answered without a certificate, and nothing at all without TLS.
func TestHTTPFromOtherMachines(t *testing.T) {
	t.Parallel()
	a := credentialstest.New(t, "prod")
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	far := func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			r.RemoteAddr = "192.0.2.7:1"
			next.ServeHTTP(w, r)
		})
	}
	server := &http.Server{ConnContext: withConn, Handler: far(requireTLS(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "hello") }), false))}
	done := make(chan error, 1)
	go func() { done <- server.Serve(optionalTLSListener{listener, a.Member(t, "n1").Clients(false)}) }()
	defer func() { server.Close(); <-done }()
	pair := a.Pair(t, credentials.Name{Cluster: "prod", Client: "prometheus"}, time.Hour)
	cert, err := tls.X509KeyPair(pair.Cert, pair.Key)
	if err != nil {
		t.Fatal(err)
	}
	for _, test := range []struct {
		url   string
		certs []tls.Certificate
		code  int
	}{{"http://%s/livez", nil, 400}, {"https://%s/livez", nil, 200}, {"https://%s/metrics", nil, 403}, {"https://%s/metrics", []tls.Certificate{cert}, 200}} {
		client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true, Certificates: test.certs}}}
		resp, err := client.Get(fmt.Sprintf(test.url, listener.Addr()))
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		if resp.StatusCode != test.code {
			t.Errorf("%s with %d certificates: %d, want %d", test.url, len(test.certs), resp.StatusCode, test.code)
		}
	}
}
