package credentials

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/coordd/coordd/internal/base/certchain"
	"github.com/coordd/coordd/internal/base/files"
	"github.com/coordd/coordd/internal/base/loglimit"
)

// Reasons for rejecting a remote certificate. Other verification failures are crypto/x509 errors.
var (
	// ErrOtherCluster means that the certificate was issued for another cluster.
	ErrOtherCluster = errors.New("certificate belongs to another cluster")
	// ErrNoCertificate means that the remote side presented no certificate.
	ErrNoCertificate = errors.New("no certificate")
	// ErrNoMember means that a client certificate was presented on a peer connection.
	ErrNoMember = errors.New("expected a member certificate, got a client certificate")
)

// Config specifies the credential files and the expected member identity.
type Config struct {
	Cert      string // PEM file with the member's certificate, followed by any intermediates
	Key       string // PEM file with the private key
	Authority string // PEM file with one or more trusted CAs
	// AuthorityDir is an optional directory whose *.crt files hold more trusted CAs. The directory
	// may be missing, and its files may be empty.
	AuthorityDir string
	// ClientAuthorities, if not nil, returns the CAs that the program reserves for its own clients. A
	// chain through such a CA proves no name in the cluster, even if the chain ends at a trusted CA.
	// Load and Reload reject files with such a CA or its issuer. The function must be safe for
	// concurrent use.
	ClientAuthorities func() []*x509.Certificate

	Cluster, Member string

	Logger hclog.Logger // optional
	// Changed, if not nil, is called with the value of NotAfter on Load and whenever changed files
	// are reloaded.
	Changed func(notAfter time.Time)
}

// Credentials holds a member's certificate and its trusted CAs. Credentials is safe for concurrent
// use.
type Credentials struct {
	cfg     Config
	current atomic.Pointer[loaded]

	reloadErr atomic.Pointer[error] // nil while the files are usable

	mu         sync.Mutex // serializes reloads
	lastFault  string     // identifies the failure of the last reload; empty after a success
	lastLogged string     // last fault that was logged
	expiryLog  loglimit.Limiter
}

// Load reads and validates the files. A *FileError identifies the unusable file and the remedy.
func Load(cfg Config) (*Credentials, error) {
	if cfg.Logger == nil {
		cfg.Logger = hclog.NewNullLogger()
	}
	if cfg.Changed == nil {
		cfg.Changed = func(time.Time) {}
	}
	c := &Credentials{cfg: cfg, expiryLog: loglimit.Limiter{Window: 24 * time.Hour}}
	if err := c.Reload(); err != nil {
		return nil, err
	}
	// The working directory may change before the next reload.
	if err := files.MakeAbsolute(&c.cfg.Cert, &c.cfg.Key, &c.cfg.Authority, &c.cfg.AuthorityDir); err != nil {
		return nil, err
	}
	return c, nil
}

// Cluster returns the name of the cluster that the credentials belong to.
func (c *Credentials) Cluster() string { return c.cfg.Cluster }

// NotAfter returns the time at which the certificate becomes invalid: the earliest expiry of the
// certificate, its intermediates and its CA. Other CAs in the bundle do not count.
func (c *Credentials) NotAfter() time.Time { return c.current.Load().expiring.NotAfter }

// State describes the credentials in use. The caller must not modify the certificates.
type State struct {
	Certificate *tls.Certificate
	Chains      [][]*x509.Certificate // from Certificate to a trusted CA; at least one
	Authorities []*x509.Certificate   // all trusted CAs
	// ReloadError is the reason why the files are unusable, or nil. Watch sets it after two
	// consecutive failures, and Reload after one.
	ReloadError error
}

// State returns the credentials in use and the result of the last reload.
func (c *Credentials) State() State {
	current := c.current.Load()
	s := State{Certificate: &current.cert, Chains: current.chains, Authorities: current.authorities}
	if err := c.reloadErr.Load(); err != nil {
		s.ReloadError = *err
	}
	return s
}

// Peers returns the TLS configuration for both ends of a peer connection. A successful handshake
// proves that the remote side has a member certificate of this cluster. The caller must compare the
// name returned by PeerOf with the expected member. Host names are not verified, because the member
// name in the certificate is a stronger identity.
func (c *Credentials) Peers() *tls.Config {
	return &tls.Config{
		MinVersion:             tls.VersionTLS13,
		GetCertificate:         func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return c.certificate(), nil },
		GetClientCertificate:   func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return c.certificate(), nil },
		ClientAuth:             tls.RequireAnyClientCert, // VerifyConnection verifies against the current CAs
		InsecureSkipVerify:     true,                     // verification is done in VerifyConnection
		SessionTicketsDisabled: true,                     // require a full handshake on every connection
		VerifyConnection: func(s tls.ConnectionState) error {
			name, err := c.nameOf(s)
			if err == nil && name.Member == "" {
				err = fmt.Errorf("%s: %w", name, ErrNoMember)
			}
			return err
		},
	}
}

// Clients returns the TLS configuration for a client-facing listener. A certificate, if presented,
// must be a valid client or member certificate of this cluster. If demand is true, a certificate is
// required.
func (c *Credentials) Clients(demand bool) *tls.Config {
	clientAuth := tls.RequestClientCert
	if demand {
		clientAuth = tls.RequireAnyClientCert
	}
	return &tls.Config{
		MinVersion:     tls.VersionTLS13,
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return c.certificate(), nil },
		ClientAuth:     clientAuth,
		VerifyConnection: func(s tls.ConnectionState) error {
			if len(s.PeerCertificates) == 0 && !demand {
				return nil
			}
			_, err := c.nameOf(s)
			return err
		},
	}
}

func (c *Credentials) certificate() *tls.Certificate { return &c.current.Load().cert }

// PeerOf returns the name of the remote member on a connection that was configured with Peers, or
// "" before the handshake.
func PeerOf(s tls.ConnectionState) string {
	if len(s.PeerCertificates) == 0 {
		return ""
	}
	name, err := NameOf(s.PeerCertificates[0])
	if err != nil {
		return "" // the handshake rejects such a certificate
	}
	return name.Member
}

// nameOf verifies the remote certificate and returns its name.
func (c *Credentials) nameOf(s tls.ConnectionState) (Name, error) {
	if len(s.PeerCertificates) == 0 {
		return Name{}, ErrNoCertificate
	}
	name, err := NameOf(s.PeerCertificates[0])
	if err != nil {
		return Name{}, fmt.Errorf("invalid certificate %q: %w", s.PeerCertificates[0].Subject, err)
	}
	chains, err := verify(s.PeerCertificates, c.current.Load().roots, time.Now())
	if err == nil {
		err = c.cfg.rejectClientAuthorities(chains...)
	}
	if err != nil {
		return Name{}, fmt.Errorf("failed to verify certificate for %s: %w", name, err)
	}
	if name.Cluster != c.cfg.Cluster {
		return Name{}, fmt.Errorf("%s is not valid in cluster %q: %w", name, c.cfg.Cluster, ErrOtherCluster)
	}
	return name, nil
}

// rejectClientAuthorities returns an error if any chain contains one of cfg.ClientAuthorities.
func (cfg *Config) rejectClientAuthorities(chains ...[]*x509.Certificate) error {
	if cfg.ClientAuthorities == nil {
		return nil
	}
	if ca := certchain.FindAuthority(cfg.ClientAuthorities(), chains...); ca != nil {
		return fmt.Errorf("%q is a client CA: use a separate CA for members", ca.Subject)
	}
	return nil
}

// rejectClientIssuers returns an error if any chain contains the issuer of a client CA. That client CA
// could issue member certificates as soon as cfg.ClientAuthorities no longer returned the CA.
func (cfg *Config) rejectClientIssuers(chains ...[]*x509.Certificate) error {
	if cfg.ClientAuthorities == nil {
		return nil
	}
	if ca := certchain.FindIssued(cfg.ClientAuthorities(), chains...); ca != nil {
		return fmt.Errorf("client CA %q was issued by a member CA: use a separate CA for members", ca.Subject)
	}
	return nil
}

// verify verifies a chain against the roots. verify requires the clientAuth key usage, which is
// present in both client and member certificates.
func verify(chain []*x509.Certificate, roots *x509.CertPool, now time.Time) ([][]*x509.Certificate, error) {
	between := x509.NewCertPool()
	for _, cert := range chain[1:] {
		between.AddCert(cert)
	}
	return chain[0].Verify(x509.VerifyOptions{Roots: roots, Intermediates: between, CurrentTime: now,
		KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}})
}
