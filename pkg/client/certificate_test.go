package client

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"math/big"
	"net/url"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
)

// serverCertificate returns a self-signed certificate with the given URI and host name.
func serverCertificate(t *testing.T, uri, host string) *x509.Certificate {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	check(t, err)
	u, err := url.Parse(uri)
	check(t, err)
	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
		DNSNames: []string{host}, URIs: []*url.URL{u}, IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageDigitalSignature}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	check(t, err)
	leaf, err := x509.ParseCertificate(der)
	check(t, err)
	return leaf
}

// A client that dialed n1 by name discovers n2 by address, and nats.go still verifies n2 against
// n1's name.
func TestTLSAcceptsMemberCertificate(t *testing.T) {
	t.Parallel()
	first, second := serverCertificate(t, "coordd://prod/n1", "n1.test"), serverCertificate(t, "coordd://prod/n2", "n2.test")
	strangers := map[string]*x509.Certificate{"another cluster's": serverCertificate(t, "coordd://test/n2", "n2.test"), "a client's": serverCertificate(t, "coordd://prod/client/a", "localhost"),
		"unrelated": serverCertificate(t, "https://example.org/", "localhost")}
	trusted := x509.NewCertPool()
	for _, c := range strangers {
		trusted.AddCert(c)
	}
	trusted.AddCert(first)
	trusted.AddCert(second)
	chains := 0
	o := nats.GetDefaultOptions()
	config := &tls.Config{RootCAs: trusted, MinVersion: tls.VersionTLS13, VerifyConnection: func(cs tls.ConnectionState) error { chains = len(cs.VerifiedChains); return nil }}
	for _, set := range []nats.Option{nats.Secure(config), new(memberVerifier).option([]string{"tls://n1.test:4222"})} {
		check(t, set(&o))
	}
	meet := func(c *x509.Certificate) error {
		return o.TLSConfig.VerifyConnection(tls.ConnectionState{ServerName: "n1.test", PeerCertificates: []*x509.Certificate{c}})
	}
	if err := meet(second); !errors.As(err, new(x509.HostnameError)) {
		t.Errorf("before any host name matched: got %v, want a HostnameError", err)
	}
	for _, c := range []*x509.Certificate{first, second} {
		if err := meet(c); err != nil || chains == 0 {
			t.Errorf("%v: %v, %d chains for the caller", c.URIs, err, chains)
		}
	}
	for what, c := range strangers {
		if err := meet(c); !errors.As(err, new(x509.HostnameError)) {
			t.Errorf("%s: %v", what, err)
		}
	}
	if err := meet(serverCertificate(t, "coordd://prod/n2", "n1.test")); !errors.As(err, new(x509.UnknownAuthorityError)) {
		t.Errorf("another authority: %v", err)
	}
}

func TestTLSKeepsCallerVerification(t *testing.T) {
	t.Parallel()
	pool := x509.NewCertPool()
	for what, c := range map[string]struct {
		server string
		cfg    *tls.Config
	}{
		"nothing is checked":       {"tls://n1.test:4222", &tls.Config{InsecureSkipVerify: true}}, // the caller's choice
		"one name":                 {"tls://n1.test:4222", &tls.Config{ServerName: "n1.test", RootCAs: pool, MinVersion: tls.VersionTLS13}},
		"the system's authorities": {"tls://n1.test:4222", &tls.Config{MinVersion: tls.VersionTLS13}},
		"an address":               {"tls://10.0.0.1:4222", &tls.Config{RootCAs: pool, MinVersion: tls.VersionTLS13}},
	} {
		o := nats.Options{TLSConfig: c.cfg}
		if err := new(memberVerifier).option([]string{c.server})(&o); err != nil || o.TLSConfig != c.cfg {
			t.Errorf("%s: %v", what, err)
		}
	}
}
