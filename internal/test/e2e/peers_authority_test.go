//go:build e2e

package e2e

import (
	"crypto/x509"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/coordd/coordd/pkg/transport/credentials/credentialstest"
)

// useTransport configures the peer transport of a plain cluster. With TLS, the nodes get
// certificates from a CA that the test can also use, and require TLS from clients.
func (c *cluster) useTransport(kind string) {
	c.t.Helper()
	name, secure := parseTransport(c.t, kind)
	for _, nd := range c.Members {
		nd.Configure("--peer-transport", name)
		if secure {
			files := authority(c.t).Files(c.t, c.t.TempDir(), nd.Name)
			nd.Configure("--node-tls-cert", files.Cert, "--node-tls-key", files.Key, "--node-tls-ca", files.Authority)
		}
	}
}

var (
	authorityOnce sync.Once
	authorityMade credentialstest.Authority
)

// authority returns the CA of all clusters that call useTransport. Go loads the system roots once,
// from SSL_CERT_FILE. Adding the CA there lets the clients of these tests connect without TLS
// options.
func authority(t *testing.T) credentialstest.Authority {
	t.Helper()
	authorityOnce.Do(func() {
		authorityMade = credentialstest.New(t, plainClusterName)
		file := filepath.Join(t.TempDir(), "ca.pem")
		if err := os.WriteFile(file, authorityMade.Cert, 0o600); err != nil {
			t.Fatal(err)
		}
		t.Setenv("SSL_CERT_FILE", file)
		if _, err := x509.SystemCertPool(); err != nil {
			t.Fatal(err)
		}
	})
	return authorityMade
}
