package daemon_test

import (
	"crypto/tls"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
	"github.com/coordd/coordd/pkg/transport/credentials"
	"github.com/coordd/coordd/pkg/transport/credentials/credentialstest"
)

// sidecarListener makes loopback connections appear to arrive at a pod's address.
type sidecarListener struct{ net.Listener }

type sidecarConn struct{ net.Conn }

func (l sidecarListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return sidecarConn{c}, err
}

func (sidecarConn) LocalAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1), Port: 8411} }

// startProtected starts a node with TLS, users and profiles.
func startProtected(t *testing.T, a credentialstest.Authority, trustLocal bool) *nodetest.Node {
	t.Helper()
	cfg := nodetest.SingleConfig(t, "n1")
	withTLS(t, &cfg, a)
	cfg.NATSUsers = nodetest.UsersFile(t, threeUsers)
	cfg.Pprof = true
	cfg.HTTPDistrustLocal = !trustLocal
	r := nodetest.Start(t, cfg)
	r.WaitReady()
	return r
}

func expectGet(t *testing.T, cfg *tls.Config, url string, want int) {
	t.Helper()
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: cfg}}
	resp, err := client.Get(url)
	testenv.Must(t, err)
	resp.Body.Close()
	if resp.StatusCode != want {
		t.Errorf("GET %s returned %d, want %d", url, resp.StatusCode, want)
	}
}

// expectRemoteRules checks that a caller without a certificate has no privileges at addr.
func expectRemoteRules(t *testing.T, cfg *tls.Config, addr string) {
	t.Helper()
	for path, want := range map[string]int{"/metrics": 403, "/debug/pprof/": 403, "/api/v1/locks": 401, "/": 200} {
		expectGet(t, cfg, "https://"+addr+path, want)
		expectGet(t, cfg, "http://"+addr+path, 400)
	}
	expectGet(t, cfg, "https://"+addr+"/livez", 200)
	expectGet(t, cfg, "https://a:pa@"+addr+"/api/v1/locks", 200)
}

// presenting returns a client that resumes sessions, and sends its certificate whichever CAs the
// server names.
func presenting(t *testing.T, a credentialstest.Authority, cluster string, valid time.Duration) *tls.Config {
	t.Helper()
	pair := a.Pair(t, credentials.Name{Cluster: cluster, Client: "app"}, valid)
	cert, err := tls.X509KeyPair(pair.Cert, pair.Key)
	testenv.Must(t, err)
	return &tls.Config{InsecureSkipVerify: true, ClientSessionCache: tls.NewLRUClientSessionCache(1),
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &cert, nil }}
}

func TestHTTPLocalAccessRequiresLoopbackAtBothEnds(t *testing.T) {
	t.Parallel()
	r := startProtected(t, credentialstest.New(t, "prod"), true)
	for name, wrap := range map[string]func(net.Listener) net.Listener{
		"sidecar": func(l net.Listener) net.Listener { return sidecarListener{l} },
		"remote":  asRemote,
	} {
		t.Run(name, func(t *testing.T) {
			address := serveThrough(t, r, wrap)
			expectRemoteRules(t, &tls.Config{InsecureSkipVerify: true}, address)
			expectGet(t, nil, "http://"+address+"/livez", 400)
		})
	}
	expectGet(t, nil, "http://"+r.Config().HTTPListen+"/metrics", 200)
	for range 2 {
		r.Do("GET /health", "X-Forwarded-For", "192.0.2.7")
	}
	if got := strings.Count(r.Log.String(), "--http-trust-local=false"); got != 1 {
		t.Errorf("two requests through a local proxy logged %d warnings, want 1", got)
	}
}

func TestHTTPCanDistrustLocalCallers(t *testing.T) {
	t.Parallel()
	addr := startProtected(t, credentialstest.New(t, "prod"), false).Config().HTTPListen
	expectRemoteRules(t, &tls.Config{InsecureSkipVerify: true}, addr)
	expectGet(t, nil, "http://"+addr+"/livez", 200)
}

func TestUnrelatedCertificateNeitherBlocksNorGrants(t *testing.T) {
	t.Parallel()
	a := credentialstest.New(t, "prod")
	r := startProtected(t, a, false)
	for reason, cfg := range map[string]*tls.Config{
		"unknown authority": presenting(t, credentialstest.New(t, "prod"), "prod", time.Hour),
		"another cluster":   presenting(t, a, "test", time.Hour),
		"has expired":       presenting(t, a, "prod", -time.Minute),
	} {
		t.Run(reason, func(t *testing.T) {
			expectRemoteRules(t, cfg, r.Config().HTTPListen)
			if !strings.Contains(r.Log.String(), reason) {
				t.Errorf("the rejected requests logged no reason, want %q", reason)
			}
			nc, err := nats.Connect("tls://a:pa@"+r.Config().NATSListen, nats.Secure(cfg), nats.Timeout(nodetest.RequestTimeout))
			if err != nil {
				t.Fatalf("NATS login returned %v, want no error", err)
			}
			nc.Close()
		})
	}
}

func TestHTTPClientCertificatesFollowCAReload(t *testing.T) {
	t.Parallel()
	first, second := credentialstest.New(t, "prod"), credentialstest.New(t, "renewed")
	r := startProtected(t, first, false)
	url := r.HTTPURL() + "/metrics"
	old := presenting(t, first, "prod", time.Hour)
	for range 2 { // the second connection resumes the session
		expectGet(t, old, url, 200)
	}

	pair := second.Pair(t, credentials.Name{Cluster: "prod", Member: "n1"}, time.Hour)
	credentialstest.Write(t, filepath.Dir(r.Config().NodeTLSCert), pair, second.Cert)
	testenv.Must(t, r.Credentials().Reload())
	expectGet(t, old, url, 403)

	// This client selects its certificate by the CAs that the node names.
	keyStore := &tls.Config{InsecureSkipVerify: true}
	for _, a := range []credentialstest.Authority{first, second} {
		cert, err := presenting(t, a, "prod", time.Hour).GetClientCertificate(nil)
		testenv.Must(t, err)
		keyStore.Certificates = append(keyStore.Certificates, *cert)
	}
	expectGet(t, keyStore, url, 200)
}
