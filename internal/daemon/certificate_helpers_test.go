package daemon_test

import (
	"bufio"
	"crypto/tls"
	"io"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
	"github.com/coordd/coordd/pkg/transport/credentials"
	"github.com/coordd/coordd/pkg/transport/credentials/credentialstest"
)

const (
	billingName = "spiffe://example.org/ns/billing/sa/api"
	reportsName = "spiffe://example.org/ns/reports/sa/api"
	clusterName = "coordd://prod/client/billing"

	certificateUsers = `users:
  - {user: billing, certificate: ["` + billingName + `", "dns:Billing.example.org", "` + clusterName + `"], namespaces: [billing]}
  - {user: reports, certificate: ["` + reportsName + `"], namespaces: [reports]}
  - {user: ann, password: secret, namespaces: [billing]}
`
)

// workloadNode is a node with certificate users, which treats the test as a remote caller.
type workloadNode struct {
	*nodetest.Node
	members credentialstest.Authority
	ca      *testenv.Certificate
}

func startWorkloadNode(t *testing.T, changes ...func(*config.Config)) *workloadNode {
	t.Helper()
	n := &workloadNode{members: credentialstest.New(t, "prod"), ca: testenv.NewWorkloadCA(t)}
	cfg := nodetest.SingleConfig(t, "n1")
	withTLS(t, &cfg, n.members)
	cfg.ClientTLSCA, _ = n.ca.Write(t, t.TempDir())
	cfg.NATSUsers = nodetest.UsersFile(t, certificateUsers)
	cfg.Pprof = true
	cfg.HTTPDistrustLocal = true
	for _, change := range changes {
		change(&cfg)
	}
	n.Node = nodetest.Start(t, cfg)
	n.WaitReady()
	return n
}

// replace changes a file, and polls often enough for the node to apply the change.
func (n *workloadNode) replace(t *testing.T, path, content string) {
	t.Helper()
	testenv.Must(t, os.WriteFile(path, []byte(content), 0o600))
	n.PollAccess()
	n.PollAccess()
}

// fromMemberCA issues a client certificate as `coordd pki issue --client` does.
func (n *workloadNode) fromMemberCA(t *testing.T, client string) *testenv.Certificate {
	t.Helper()
	pair := n.members.Pair(t, credentials.Name{Cluster: "prod", Client: client}, time.Hour)
	cert, err := tls.X509KeyPair(pair.Cert, pair.Key)
	testenv.Must(t, err)
	return &testenv.Certificate{Certificate: cert}
}

// sending returns a client that sends cert whichever CAs the server names.
func sending(cert *testenv.Certificate) *tls.Config {
	return &tls.Config{InsecureSkipVerify: true,
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &cert.Certificate, nil }}
}

func (n *workloadNode) logIn(t *testing.T, cfg *tls.Config, user, password string) (*nats.Conn, error) {
	nc, err := nats.Connect("tls://"+n.Config().NATSListen, nats.Secure(cfg), nats.UserInfo(user, password),
		nats.NoReconnect(), nats.Timeout(testenv.Timeout), nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}))
	if err == nil {
		t.Cleanup(nc.Close)
	}
	return nc, err
}

// httpConn is one HTTPS connection. Unlike an http.Client, an httpConn never reconnects.
type httpConn struct {
	t    *testing.T
	conn *tls.Conn
	in   *bufio.Reader
}

func dialHTTPS(t *testing.T, addr string, cfg *tls.Config) *httpConn {
	t.Helper()
	conn, err := tls.Dial("tcp", addr, cfg)
	testenv.Must(t, err)
	t.Cleanup(func() { conn.Close() })
	testenv.Must(t, conn.SetDeadline(time.Now().Add(testenv.Timeout)))
	return &httpConn{t, conn, bufio.NewReader(conn)}
}

func (n *workloadNode) dial(t *testing.T, cert *testenv.Certificate) *httpConn {
	t.Helper()
	return dialHTTPS(t, n.Config().HTTPListen, sending(cert))
}

func (c *httpConn) send(request string, headers ...string) *httpConn {
	c.t.Helper()
	lines := append([]string{request + " HTTP/1.1", "Host: localhost"}, headers...)
	_, err := io.WriteString(c.conn, strings.Join(lines, "\r\n")+"\r\n\r\n")
	testenv.Must(c.t, err)
	return c
}

func (c *httpConn) receive() *http.Response {
	c.t.Helper()
	resp, err := http.ReadResponse(c.in, nil)
	testenv.Must(c.t, err)
	return resp
}

func readBody(t *testing.T, resp *http.Response) string {
	t.Helper()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatalf("reading the response returned %q and %v, want the end of the body", body, err)
	}
	return string(body)
}

// expect sends a request, checks the status, and returns the body.
func (c *httpConn) expect(want int, request string, headers ...string) string {
	c.t.Helper()
	resp := c.send(request, headers...).receive()
	body := readBody(c.t, resp)
	if resp.StatusCode != want {
		c.t.Fatalf("%s with %q returned %d %.500s, want %d", request, headers, resp.StatusCode, body, want)
	}
	return body
}

// expectReconnect checks that the pending request gets the response for a stale certificate.
func (c *httpConn) expectReconnect(want int, request string) {
	c.t.Helper()
	resp := c.receive()
	body := readBody(c.t, resp)
	if resp.StatusCode != want || !resp.Close {
		c.t.Errorf("%s returned %d %.500s with close=%v, want %d with close=true",
			request, resp.StatusCode, body, resp.Close, want)
	}
}
