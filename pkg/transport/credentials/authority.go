package credentials

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"net"
	"net/url"
	"slices"
	"time"

	"github.com/coordd/coordd/internal/base/files"
)

// backdated is how far a certificate's NotBefore is backdated to tolerate clock skew.
const backdated = time.Hour

// Authority is a certificate authority (CA) that signs the certificates of one cluster.
type Authority struct {
	cluster string
	cert    *x509.Certificate
	key     crypto.Signer
}

// Pair is a PEM-encoded certificate and its private key.
type Pair struct{ Cert, Key []byte }

// NewAuthority creates a CA for a cluster. valid is the CA's lifetime, measured from now.
func NewAuthority(cluster string, now time.Time, valid time.Duration) (*Authority, Pair, error) {
	if !part.MatchString(cluster) {
		return nil, Pair{}, fmt.Errorf("invalid cluster name %q: must be 1 to 64 characters from A-Z a-z 0-9 _ -", cluster)
	}
	template := &x509.Certificate{
		Subject: pkix.Name{
			CommonName:   authorityName(cluster, now),
			Organization: []string{organization(cluster)},
		},
		IsCA:                  true,
		BasicConstraintsValid: true,
		MaxPathLenZero:        true,
		KeyUsage:              x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
	}
	cert, key, pair, err := create(template, nil, nil, now, valid)
	return &Authority{cluster: cluster, cert: cert, key: key}, pair, err
}

// authorityName returns the CA's common name. The timestamp distinguishes the old and the new CA in
// a bundle.
func authorityName(cluster string, now time.Time) string {
	return fmt.Sprintf("coordd authority of %s, %s", cluster, now.UTC().Format("2006-01-02 15:04:05"))
}

// organization returns the subject's Organization field, which holds the cluster name in a CA
// certificate.
func organization(cluster string) string { return "coordd " + cluster }

// ParseAuthority parses a CA that was created by NewAuthority. p.Cert may be a bundle of CAs.
func ParseAuthority(p Pair) (*Authority, error) {
	certs, err := files.Certificates(p.Cert)
	if err != nil {
		return nil, err
	}
	block, err := files.PrivateKey(p.Key)
	if err != nil {
		return nil, err
	}
	parsed, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	if err != nil {
		return nil, err
	}
	key, ok := parsed.(crypto.Signer)
	if !ok || !certs[0].IsCA {
		return nil, errors.New("not a CA certificate")
	}
	public, ok := key.Public().(interface{ Equal(crypto.PublicKey) bool })
	i := slices.IndexFunc(certs, func(c *x509.Certificate) bool { return ok && c.IsCA && public.Equal(c.PublicKey) })
	if i < 0 {
		return nil, errors.New("private key does not match the CA certificate")
	}
	a := &Authority{cert: certs[i], key: key}
	if org := a.cert.Subject.Organization; len(org) == 1 {
		_, _ = fmt.Sscanf(org[0], "coordd %s", &a.cluster) // an empty name is rejected below
	}
	if !part.MatchString(a.cluster) {
		return nil, errors.New("CA certificate does not name a cluster: create a CA with `credentials.NewAuthority`")
	}
	return a, nil
}

// Cluster returns the CA's cluster name.
func (a *Authority) Cluster() string { return a.cluster }

// NotAfter returns the CA's expiry time. All certificates signed by the CA become invalid at that
// time.
func (a *Authority) NotAfter() time.Time { return a.cert.NotAfter }

// Issue creates a certificate for a member or a client of the cluster. hosts lists the DNS names
// and IP addresses that clients use to reach a member. Members do not verify each other's host
// names.
func (a *Authority) Issue(name Name, hosts []string, now time.Time, valid time.Duration) (Pair, error) {
	if err := name.check(); err != nil {
		return Pair{}, err
	}
	uri, err := url.Parse(name.String())
	if err != nil {
		return Pair{}, err
	}
	template := &x509.Certificate{
		Subject:     pkix.Name{CommonName: name.Member + name.Client, Organization: []string{organization(name.Cluster)}},
		URIs:        []*url.URL{uri},
		KeyUsage:    x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}
	if name.Member != "" {
		template.ExtKeyUsage = append(template.ExtKeyUsage, x509.ExtKeyUsageServerAuth)
	}
	for _, h := range hosts {
		if ip := net.ParseIP(h); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		} else {
			template.DNSNames = append(template.DNSNames, h)
		}
	}
	_, _, pair, err := create(template, a.cert, a.key, now, valid)
	return pair, err
}

// create generates a key and a certificate signed by parent, or self-signed if parent is nil.
func create(
	template, parent *x509.Certificate, signer crypto.Signer, now time.Time, valid time.Duration,
) (*x509.Certificate, crypto.Signer, Pair, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, Pair{}, err
	}
	if template.SerialNumber, err = rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 127)); err != nil {
		return nil, nil, Pair{}, err
	}
	template.NotBefore = now.Add(-backdated)
	template.NotAfter = now.Add(valid)
	if parent == nil {
		parent, signer = template, key
	} else if template.NotAfter.After(parent.NotAfter) {
		template.NotAfter = parent.NotAfter
	}
	der, err := x509.CreateCertificate(rand.Reader, template, parent, key.Public(), signer)
	if err != nil {
		return nil, nil, Pair{}, err
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, nil, Pair{}, err
	}
	secret, err := x509.MarshalPKCS8PrivateKey(key)
	return cert, key, Pair{Cert: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}),
		Key: pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: secret})}, err
}
