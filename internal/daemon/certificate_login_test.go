package daemon_test

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/transport/credentials"
	"github.com/coordd/coordd/pkg/transport/credentials/credentialstest"
)

const listLocks = "GET /api/v1/locks?namespace=billing"

func basicHeader(login string) string {
	return "Authorization: Basic " + base64.StdEncoding.EncodeToString([]byte(login))
}

func (n *workloadNode) expectNATSLogin(t *testing.T, cfg *tls.Config, user, password string, want error) {
	t.Helper()
	if _, err := n.logIn(t, cfg, user, password); !errors.Is(err, want) {
		t.Errorf("NATS login as %q with password %q returned %v, want %v", user, password, err, want)
	}
}

func TestCertificateLogin(t *testing.T) {
	t.Parallel()
	n := startWorkloadNode(t, func(cfg *config.Config) { cfg.HTTPTrustedProxies = []string{"127.0.0.1"} })
	valid := n.ca.Issue(t, time.Hour, billingName)
	unrelated := testenv.NewWorkloadCA(t).Issue(t, time.Hour, billingName)
	changed := func(change func(*x509.Certificate)) *testenv.Certificate {
		template := testenv.WorkloadTemplate(t, time.Hour, billingName)
		change(template)
		return testenv.SignCertificate(t, n.ca, template)
	}
	throughIntermediate := func(valid time.Duration) *testenv.Certificate {
		return testenv.SignCertificate(t, n.ca, testenv.CATemplate(valid)).Issue(t, time.Hour, billingName)
	}
	for name, cert := range map[string]*testenv.Certificate{
		"URI":          valid,
		"DNS name":     n.ca.Issue(t, time.Hour, "dns:other.example.org", "dns:billing.EXAMPLE.org"),
		"intermediate": throughIntermediate(time.Hour),
		"member CA":    n.fromMemberCA(t, "billing"),
	} {
		t.Run("accepts "+name, func(t *testing.T) {
			keyStore := &tls.Config{InsecureSkipVerify: true, Certificates: []tls.Certificate{unrelated.Certificate, cert.Certificate}}
			c := dialHTTPS(t, n.Config().HTTPListen, keyStore)
			c.expect(200, "POST /api/v1/locks/"+url.PathEscape(name))
			c.expect(403, "POST /api/v1/locks/x?namespace=reports")
			n.expectNATSLogin(t, keyStore, "billing", "", nil)
			for _, other := range []string{"reports", "ann", "coordd", ""} {
				n.expectNATSLogin(t, keyStore, other, "", nats.ErrAuthorization)
			}
		})
	}
	for name, cert := range map[string]*testenv.Certificate{
		"no certificate":       {},
		"expired":              n.ca.Issue(t, -time.Minute, billingName),
		"expired intermediate": throughIntermediate(-time.Minute),
		"unlisted":             n.ca.Issue(t, time.Hour, billingName+"/x"),
		"wildcard":             n.ca.Issue(t, time.Hour, "dns:*.example.org"),
		"DNS name as URI":      n.ca.Issue(t, time.Hour, "DNS:billing.example.org"),
		"cluster name":         n.ca.Issue(t, time.Hour, clusterName),
		"unlisted client":      n.fromMemberCA(t, "prometheus"),
		"self-signed":          testenv.SignCertificate(t, nil, testenv.WorkloadTemplate(t, time.Hour, billingName)),
		"signed by a workload": n.ca.Issue(t, time.Hour, reportsName).Issue(t, time.Hour, billingName),
		"other CA":             unrelated,
		"not valid yet":        changed(func(c *x509.Certificate) { c.NotBefore = time.Now().Add(time.Hour / 2) }),
		"server only":          changed(func(c *x509.Certificate) { c.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth} }),
		"common name": changed(func(c *x509.Certificate) {
			c.URIs = nil
			c.Subject.CommonName = "billing.example.org"
		}),
	} {
		t.Run("rejects "+name, func(t *testing.T) {
			c := n.dial(t, cert)
			c.expect(200, "GET /api/v1/health")
			c.expect(200, listLocks, basicHeader("ann:secret"))
			c.expect(401, listLocks)
			n.expectNATSLogin(t, sending(cert), "billing", "", nats.ErrAuthorization)
			n.expectNATSLogin(t, sending(cert), "ann", "secret", nil)
		})
	}
	t.Run("explicit login never falls back", func(t *testing.T) {
		for _, header := range []string{
			basicHeader("billing:"), basicHeader("ann:wrong"), "Authorization: Bearer x", "Authorization:",
		} {
			c := n.dial(t, valid)
			c.expect(200, listLocks)
			c.expect(401, listLocks, header)
		}
		n.expectNATSLogin(t, sending(valid), "billing", "wrong", nats.ErrAuthorization)
	})
	t.Run("shared operation", func(t *testing.T) {
		const body = `{"operations":[{"method":"POST","path":"/locks/shared?namespace=billing"}]}`
		c := n.dial(t, valid)
		c.send("POST /api/v1/operations", "Content-Type: application/json", fmt.Sprint("Content-Length: ", len(body)))
		_, err := io.WriteString(c.conn, body)
		testenv.Must(t, err)
		if got := readBody(t, c.receive()); !strings.Contains(got, `"status":200`) {
			t.Errorf("POST /operations returned %s, want an operation with status 200", got)
		}
	})
	t.Run("names of two users", func(t *testing.T) {
		both := n.ca.Issue(t, time.Hour, billingName, reportsName)
		n.dial(t, both).expect(401, listLocks)
		n.expectNATSLogin(t, sending(both), "reports", "", nil)
	})
	t.Run("other origin", func(t *testing.T) {
		n.dial(t, valid).expect(403, "POST /api/v1/locks/x", "Origin: https://example.com")
		n.dial(t, valid).expect(403, listLocks, "Sec-Fetch-Site: cross-site")
	})
	t.Run("certificate of a proxy", func(t *testing.T) {
		n.dial(t, valid).expect(401, listLocks, "X-Forwarded-For: 192.0.2.7")
	})
	t.Run("retry with a new certificate", func(t *testing.T) {
		for range 3 {
			body := n.dial(t, n.ca.Issue(t, time.Hour, billingName)).expect(200, "POST /api/v1/locks/keyed", "Idempotency-Key: k")
			if !strings.Contains(body, `"fence"`) {
				t.Errorf("retry with a new certificate returned %s, want the grant", body)
			}
		}
	})
	t.Run("blocked address", func(t *testing.T) {
		c := n.dial(t, n.ca.Issue(t, time.Hour, reportsName))
		guess := 0
		testenv.Eventually(t, "wrong passwords to block the address", func() bool {
			guess++
			resp := c.send(listLocks, basicHeader(fmt.Sprint("ann:", guess))).receive()
			readBody(t, resp)
			return resp.StatusCode == 429
		})
		c.expect(200, "GET /api/v1/locks")
	})
	t.Run("server of an embedding program", func(t *testing.T) {
		server := httptest.NewUnstartedServer(n.Handler())
		server.TLS = &tls.Config{ClientAuth: tls.RequestClientCert}
		server.StartTLS()
		defer server.Close()
		addr := server.Listener.Addr().String()
		dialHTTPS(t, addr, sending(valid)).expect(200, listLocks)
		dialHTTPS(t, addr, sending(unrelated)).expect(401, listLocks)
		dialHTTPS(t, addr, sending(n.ca.Issue(t, -time.Minute, billingName))).send(listLocks).expectReconnect(503, listLocks)
	})
}

func TestCertificateUserRejectsPlaintext(t *testing.T) {
	t.Parallel()
	n := startWorkloadNode(t, func(cfg *config.Config) { cfg.Insecure = true })
	n.dial(t, n.ca.Issue(t, time.Hour, billingName)).expect(200, listLocks)
	for _, login := range []string{"", "billing:@"} {
		expectGet(t, nil, "http://"+login+n.Config().HTTPListen+"/api/v1/locks", 401)
	}
	_, err := nats.Connect("nats://billing:@"+n.Config().NATSListen, nats.Timeout(testenv.Timeout))
	if !errors.Is(err, nats.ErrAuthorization) {
		t.Errorf("plaintext NATS login returned %v, want %v", err, nats.ErrAuthorization)
	}
}

func TestClientCAGrantsNoMemberPrivileges(t *testing.T) {
	t.Parallel()
	n := startWorkloadNode(t)
	for _, name := range []string{"dns:localhost", clusterName, "coordd://prod/n1", "coordd://prod/n2"} {
		cert := n.ca.Issue(t, time.Hour, billingName, name)
		c := n.dial(t, cert)
		c.expect(200, listLocks)
		c.expect(403, "GET /metrics")
		c.expect(403, "GET /debug/pprof/")
		// Peer connections and routes use this configuration.
		err := n.Credentials().Peers().VerifyConnection(tls.ConnectionState{PeerCertificates: []*x509.Certificate{cert.Leaf}})
		if err == nil {
			t.Errorf("peer verification accepted %s from the client CA, want an error", name)
		}
	}
}

// openLogin has one connection of each kind, all with the same certificate.
type openLogin struct {
	nats       *nats.Conn
	idle, wait *httpConn
	readStream func() string
}

// open acquires the lock, and queues a second request for that lock.
func (n *workloadNode) open(t *testing.T, cert *testenv.Certificate, lock string) *openLogin {
	t.Helper()
	nc, err := n.logIn(t, sending(cert), "billing", "")
	testenv.Must(t, err)
	o := &openLogin{nats: nc, idle: n.dial(t, cert)}
	path := "/api/v1/locks/" + lock
	o.idle.expect(200, "POST "+path+"?ttl=5m")
	o.wait = n.dial(t, cert).send("POST "+path+"?ttl=5m&wait=5m&owner=queued-owner", "Idempotency-Key: "+lock)
	testenv.Eventually(t, "the request to queue", func() bool {
		return strings.Contains(o.idle.expect(200, "GET "+path), "queued-owner")
	})
	stream := n.dial(t, cert).send("GET " + path + "/events").receive()
	if stream.StatusCode != 200 {
		t.Fatalf("opening the stream returned %d %s, want 200", stream.StatusCode, readBody(t, stream))
	}
	o.readStream = func() string { return readBody(t, stream) }
	return o
}

func (o *openLogin) expectEnded(t *testing.T) {
	t.Helper()
	testenv.Eventually(t, "the NATS connection to close", o.nats.IsClosed)
	o.wait.expectReconnect(504, "the wait") // the request is still queued
	if events := o.readStream(); strings.Contains(events, "ERROR") {
		t.Errorf("the stream ended with %q, want no permanent error", events)
	}
}

func TestCertificateRemovalEndsConnections(t *testing.T) {
	t.Parallel()
	for _, removed := range []string{"name", "client CA", "client CA on SIGHUP", "member CA"} {
		t.Run(removed, func(t *testing.T) {
			n := startWorkloadNode(t)
			cfg := n.Config()
			secondCA := testenv.NewWorkloadCA(t)
			n.replace(t, cfg.ClientTLSCA, string(n.ca.PEM)+string(secondCA.PEM))
			cert := n.ca.Issue(t, time.Hour, billingName)
			if removed == "member CA" {
				cert = n.fromMemberCA(t, "billing")
			}
			ending := n.open(t, cert, "ending")
			staying := n.open(t, secondCA.Issue(t, time.Hour, "dns:billing.example.org"), "staying")

			switch removed {
			case "name":
				n.replace(t, cfg.NATSUsers, strings.Replace(certificateUsers, billingName, billingName+"2", 1))
			case "client CA":
				n.replace(t, cfg.ClientTLSCA, string(secondCA.PEM))
			case "client CA on SIGHUP":
				secondCA.Write(t, filepath.Dir(cfg.ClientTLSCA))
				testenv.Must(t, n.Tune(config.Tunables{LogLevel: "debug", PhiThreshold: cfg.PhiThreshold}))
			case "member CA":
				scraper := n.dial(t, n.fromMemberCA(t, "prometheus"))
				scraper.expect(200, "GET /metrics")
				next := credentialstest.New(t, "renewed")
				pair := next.Pair(t, credentials.Name{Cluster: "prod", Member: "n1"}, time.Hour)
				credentialstest.Write(t, filepath.Dir(cfg.NodeTLSCert), pair, next.Cert)
				testenv.Must(t, n.Credentials().Reload())
				scraper.send("GET /metrics").expectReconnect(503, "GET /metrics")
			}

			ending.expectEnded(t)
			if _, err := ending.idle.in.ReadByte(); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
				t.Errorf("reading the idle connection returned %v, want a closed connection", err)
			}
			n.dial(t, cert).expect(401, listLocks)
			n.expectNATSLogin(t, sending(cert), "billing", "", nats.ErrAuthorization)
			if err := staying.nats.FlushTimeout(testenv.Timeout); err != nil {
				t.Errorf("Flush with the user's other certificate returned %v, want no error", err)
			}
			if lock := staying.idle.expect(200, "GET /api/v1/locks/ending"); !strings.Contains(lock, "queued-owner") {
				t.Errorf("reading the lock returned %s, want the queue position to remain for a retry", lock)
			}
		})
	}
}

func TestInvalidClientCAFileKeepsPreviousCAs(t *testing.T) {
	t.Parallel()
	n := startWorkloadNode(t, func(cfg *config.Config) { cfg.HTTPDistrustLocal = false })
	cert := n.ca.Issue(t, time.Hour, billingName)
	n.replace(t, n.Config().ClientTLSCA, "")
	n.ExpectPage("/metrics", 200, "\ncoordd_tls_reload_failed 1")
	n.dial(t, cert).expect(200, listLocks)

	n.replace(t, n.Config().NATSUsers, strings.Replace(certificateUsers, billingName, billingName+"2", 1))
	n.dial(t, cert).expect(401, listLocks)

	n.replace(t, n.Config().ClientTLSCA, string(n.ca.PEM))
	n.ExpectPage("/metrics", 200, "\ncoordd_tls_reload_failed 0")
}
