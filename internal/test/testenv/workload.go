//go:build unix

package testenv

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// Certificate is a workload certificate or a CA, like those of SPIRE or a company's PKI.
type Certificate struct {
	tls.Certificate        // without the root
	PEM, KeyPEM     []byte // the same chain and key
	isRoot          bool
}

// NewWorkloadCA returns a root CA that is unrelated to any cluster.
func NewWorkloadCA(t testing.TB) *Certificate {
	t.Helper()
	return SignCertificate(t, nil, CATemplate(certificateLifetime))
}

// CATemplate describes a CA that expires after valid.
func CATemplate(valid time.Duration) *x509.Certificate {
	return &x509.Certificate{
		Subject:               pkix.Name{CommonName: "workload CA " + rand.Text()},
		NotBefore:             time.Now().Add(-time.Hour),
		NotAfter:              time.Now().Add(valid),
		KeyUsage:              x509.KeyUsageCertSign,
		IsCA:                  true,
		BasicConstraintsValid: true,
	}
}

// WorkloadTemplate describes a client certificate that expires after valid, rounded down to a second.
// Each name is a URI or dns:NAME.
func WorkloadTemplate(t testing.TB, valid time.Duration, names ...string) *x509.Certificate {
	t.Helper()
	template := &x509.Certificate{
		Subject:     pkix.Name{CommonName: "workload"},
		NotBefore:   time.Now().Add(-time.Hour),
		NotAfter:    time.Now().Add(valid),
		KeyUsage:    x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth, x509.ExtKeyUsageServerAuth},
	}
	for _, name := range names {
		if host, ok := strings.CutPrefix(name, "dns:"); ok {
			template.DNSNames = append(template.DNSNames, host)
			continue
		}
		u, err := url.Parse(name)
		Must(t, err)
		template.URIs = append(template.URIs, u)
	}
	return template
}

// SignCertificate creates a certificate with a new key. If ca is nil, the result is self-signed.
func SignCertificate(t testing.TB, ca *Certificate, template *x509.Certificate) *Certificate {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	Must(t, err)
	issuer := tls.Certificate{Leaf: template, PrivateKey: key}
	if ca != nil {
		issuer = ca.Certificate
	}
	der, err := x509.CreateCertificate(rand.Reader, template, issuer.Leaf, key.Public(), issuer.PrivateKey)
	Must(t, err)
	keyDER, err := x509.MarshalPKCS8PrivateKey(key)
	Must(t, err)
	c := &Certificate{
		PEM:    pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}),
		KeyPEM: pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER}),
		isRoot: ca == nil,
	}
	if ca != nil && !ca.isRoot {
		c.PEM = slices.Concat(c.PEM, ca.PEM)
	}
	c.Certificate, err = tls.X509KeyPair(c.PEM, c.KeyPEM)
	Must(t, err)
	return c
}

// Issue signs a [WorkloadTemplate] with the CA c.
func (c *Certificate) Issue(t testing.TB, valid time.Duration, names ...string) *Certificate {
	t.Helper()
	return SignCertificate(t, c, WorkloadTemplate(t, valid, names...))
}

// Write creates or replaces tls.crt and tls.key in dir, and returns their paths. As in a real
// rotation, a reader can see the new key with the old certificate.
func (c *Certificate) Write(t testing.TB, dir string) (cert, key string) {
	t.Helper()
	replace := func(name string, content []byte) string {
		path := filepath.Join(dir, name)
		Must(t, os.WriteFile(path+".new", content, 0o600))
		Must(t, os.Rename(path+".new", path))
		return path
	}
	key = replace("tls.key", c.KeyPEM)
	return replace("tls.crt", c.PEM), key
}

// AddWorkload adds a user that logs in with a certificate, and returns the name that the certificate
// must have. The nodes need --client-tls-ca. The profile must be the production one.
func (p *Profile) AddWorkload(t testing.TB, user, namespace string) (name string) {
	t.Helper()
	name = "spiffe://example.org/ns/" + namespace + "/sa/" + user
	f, err := os.OpenFile(p.UsersFile, os.O_APPEND|os.O_WRONLY, 0)
	Must(t, err)
	_, err = fmt.Fprintf(f, "  - {user: %s, certificate: [%q], namespaces: [%s]}\n", user, name, namespace)
	Must(t, errors.Join(err, f.Close()))
	return name
}
