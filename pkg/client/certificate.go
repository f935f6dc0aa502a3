package client

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
)

// memberVerifier accepts the certificate of any member of the cluster in place of the certificate
// for the host name that the client dialed. NATS servers advertise their peers by IP address, and
// nats.go verifies such a peer against the first server's host name. That check always fails, so a
// client that knows one host name would lose its locks when that node fails.
//
// Membership is read from the certificates that `coordd pki` issues. The advertised addresses
// cannot be trusted, because they are sent before the TLS handshake and an attacker could alter
// them.
type memberVerifier struct {
	// cluster name from the last certificate that passed host name verification.
	cluster atomic.Pointer[string]
}

// option returns a NATS option that accepts member certificates. It must be the last option. It
// changes nothing if a server is given by IP address, which nats.go verifies correctly, or if the
// caller has customized certificate verification.
func (m *memberVerifier) option(servers []string) nats.Option {
	return func(o *nats.Options) error {
		for _, s := range servers {
			if u, err := url.Parse(s); err != nil || net.ParseIP(u.Hostname()) != nil {
				return nil
			}
		}
		cfg := &tls.Config{MinVersion: tls.VersionTLS12}
		if o.TLSConfig != nil {
			cfg = o.TLSConfig.Clone()
		}
		customized := cfg.InsecureSkipVerify || cfg.ServerName != "" || cfg.VerifyPeerCertificate != nil
		systemRoots := cfg.RootCAs == nil && o.RootCAsCB == nil
		if customized || systemRoots {
			return nil
		}
		roots := o.RootCAsCB
		callerVerify := cfg.VerifyConnection
		now := cfg.Time
		if roots == nil {
			pool := cfg.RootCAs
			roots = func() (*x509.CertPool, error) { return pool, nil }
		}
		if now == nil {
			now = time.Now
		}
		cfg.InsecureSkipVerify = true // VerifyConnection replaces the standard verification
		cfg.VerifyConnection = func(cs tls.ConnectionState) error {
			pool, err := roots()
			if err != nil {
				return err
			}
			if cs.VerifiedChains, err = m.check(&cs, pool, now()); err != nil {
				return &tls.CertificateVerificationError{UnverifiedCertificates: cs.PeerCertificates, Err: err}
			}
			if callerVerify != nil {
				return callerVerify(cs)
			}
			return nil
		}
		o.TLSConfig = cfg
		return nil
	}
}

// check verifies a certificate as crypto/tls does, except that it tolerates a host name mismatch
// for a member of the known cluster.
func (m *memberVerifier) check(
	cs *tls.ConnectionState, roots *x509.CertPool, now time.Time,
) ([][]*x509.Certificate, error) {
	if len(cs.PeerCertificates) == 0 {
		return nil, errors.New("server presented no certificate")
	}
	leaf := cs.PeerCertificates[0]
	opts := x509.VerifyOptions{Roots: roots, Intermediates: x509.NewCertPool(), CurrentTime: now}
	for _, c := range cs.PeerCertificates[1:] {
		opts.Intermediates.AddCert(c)
	}
	chains, err := leaf.Verify(opts)
	if err != nil {
		return nil, err
	}
	cluster := certificateCluster(leaf)
	if err := leaf.VerifyHostname(cs.ServerName); err != nil {
		if known := m.cluster.Load(); known == nil || cluster == "" || cluster != *known {
			return nil, err
		}
		return chains, nil
	}
	if cluster != "" {
		m.cluster.Store(&cluster)
	}
	return chains, nil
}

// certificateCluster returns CLUSTER from the certificate's coordd://CLUSTER/MEMBER URI, or "" if
// cert is not a member certificate.
func certificateCluster(cert *x509.Certificate) string {
	for _, u := range cert.URIs {
		if member := strings.TrimPrefix(u.Path, "/"); u.Scheme == "coordd" && member != "" && !strings.Contains(member, "/") {
			return u.Host
		}
	}
	return ""
}
