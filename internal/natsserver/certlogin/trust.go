package certlogin

import (
	"cmp"
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/coordd/coordd/internal/base/certchain"
	"github.com/coordd/coordd/pkg/transport/credentials"
)

// maxCachedChains limits the cache that spares each HTTP request the signature checks.
const maxCachedChains = 10_000

var errNoName = errors.New("certificate has no URI or DNS name; the common name is ignored")

// Identity is the result of a verification. The caller must not modify Names.
type Identity struct {
	Names     []string
	OfCluster bool      // a member CA issued the certificate for this cluster
	Expires   time.Time // the earliest expiry in the chain

	verified time.Time
}

// Trust is a fixed set of CAs. A reload replaces the Trust, and with it the cached results. Trust is
// safe for concurrent use.
type Trust struct {
	cluster          string
	members, clients []*x509.Certificate

	mu    sync.RWMutex
	cache map[[sha256.Size]byte]Identity
}

// NewTrust returns the Trust for a cluster's member CAs and client CAs.
func NewTrust(cluster string, members, clients []*x509.Certificate) *Trust {
	return &Trust{cluster: cluster, members: members, clients: clients, cache: make(map[[sha256.Size]byte]Identity)}
}

// ClientAuthorities returns the client CAs. A nil Trust has none.
func (t *Trust) ClientAuthorities() []*x509.Certificate {
	if t == nil {
		return nil
	}
	return t.clients
}

// Equal reports whether t and other have the same CAs in the same roles.
func (t *Trust) Equal(other *Trust) bool {
	equal := (*x509.Certificate).Equal
	return slices.EqualFunc(t.members, other.members, equal) && slices.EqualFunc(t.clients, other.clients, equal)
}

// Verify returns the identity of a client that has presented chain in a TLS handshake.
func (t *Trust) Verify(chain []*x509.Certificate, now time.Time) (Identity, error) {
	if len(chain) == 0 {
		return Identity{}, credentials.ErrNoCertificate
	}
	key := digest(chain)
	t.mu.RLock()
	id, cached := t.cache[key]
	t.mu.RUnlock()
	if cached && !now.Before(id.verified) && now.Before(id.Expires) {
		return id, nil
	}
	id, err := t.identify(chain, now)
	if err != nil {
		return Identity{}, err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.cache) >= maxCachedChains {
		clear(t.cache)
	}
	t.cache[key] = id
	return id, nil
}

func digest(chain []*x509.Certificate) (sum [sha256.Size]byte) {
	h := sha256.New()
	for _, cert := range chain {
		_, _ = h.Write(cert.Raw) // hash writes never fail
	}
	h.Sum(sum[:0])
	return sum
}

func (t *Trust) identify(chain []*x509.Certificate, now time.Time) (Identity, error) {
	id := Identity{verified: now}
	var memberErr, clientErr error
	switch name, err := credentials.NameOf(chain[0]); {
	case err != nil: // the certificate can still have workload names
	case name.Cluster != t.cluster:
		memberErr = fmt.Errorf("%s: %w", name, credentials.ErrOtherCluster)
	default:
		memberErr = id.add([]string{name.String()}, chain, t.members, t.clients, "--node-tls-ca")
		id.OfCluster = memberErr == nil
	}
	if names := workloadNames(chain[0]); len(names) > 0 {
		clientErr = id.add(names, chain, t.clients, nil, "--client-tls-ca")
	}
	if len(id.Names) == 0 {
		return Identity{}, cmp.Or(memberErr, clientErr, errNoName)
	}
	return id, nil
}

// add adds the names if the chain leads to one of the authorities, which setting configures, and
// contains no excluded CA.
func (id *Identity) add(names []string, chain, authorities, excluded []*x509.Certificate, setting string) error {
	chains, err := chain[0].Verify(x509.VerifyOptions{
		Roots:         poolOf(authorities),
		Intermediates: poolOf(chain[1:]),
		CurrentTime:   id.verified,
		KeyUsages:     []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	})
	if err != nil {
		return fmt.Errorf("failed to verify the certificate for %.200q against %s: %w", names[0], setting, err)
	}
	if ca := certchain.FindAuthority(excluded, chains...); ca != nil {
		return fmt.Errorf("client CA %q cannot issue the name %s", ca.Subject, names[0])
	}
	expires := certchain.FirstToExpire(chains).NotAfter
	if id.Expires.IsZero() || expires.Before(id.Expires) {
		id.Expires = expires
	}
	id.Names = append(id.Names, names...)
	return nil
}

// poolOf never returns nil, which would select the system's CAs.
func poolOf(certs []*x509.Certificate) *x509.CertPool {
	pool := x509.NewCertPool()
	for _, cert := range certs {
		pool.AddCert(cert)
	}
	return pool
}
