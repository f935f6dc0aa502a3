package daemon

import (
	"crypto/sha256"
	"crypto/x509"
	"sync"
	"sync/atomic"

	"github.com/coordd/coordd/internal/natsserver"
	"github.com/coordd/coordd/internal/natsserver/certlogin"
)

// clientTrust holds the CAs that the NATS client listener and the HTTP listener trust. Peer
// connections and routes reject every chain that contains a client CA.
type clientTrust struct {
	current  atomic.Pointer[certlogin.Trust]   // nil without TLS
	nats     atomic.Pointer[natsserver.Server] // nil without TLS, and until the server has started
	loggedIn sync.Map                          // set of *optionalTLSConn with a certificate login

	mu        sync.Mutex // serializes updates of current
	clientCAs []*x509.Certificate
}

// clientAuthorities returns the client CAs in force. Handshakes must not wait for mu.
func (t *clientTrust) clientAuthorities() []*x509.Certificate {
	return t.current.Load().ClientAuthorities()
}

func authoritiesFingerprint(authorities []*x509.Certificate) fingerprint {
	var all []byte
	for _, ca := range authorities {
		all = append(all, ca.Raw...)
	}
	return sha256.Sum256(all)
}

// setClientCAs applies the contents of --client-tls-ca. The caller holds d.access.mu.
func (d *Daemon) setClientCAs(authorities []*x509.Certificate) {
	d.trust.mu.Lock()
	d.auditClientCAs(d.trust.clientCAs, authorities)
	d.trust.clientCAs = authorities
	d.trust.mu.Unlock()
	d.access.clientCAs.setApplied(authoritiesFingerprint(authorities))
	d.updateTrust()
}

// updateTrust applies changed member CAs or client CAs, also to open connections.
func (d *Daemon) updateTrust() {
	creds := d.creds.Load()
	if creds == nil {
		return
	}
	d.trust.mu.Lock()
	defer d.trust.mu.Unlock()
	next := certlogin.NewTrust(d.cfg.Cluster, creds.State().Authorities, d.trust.clientCAs)
	if old := d.trust.current.Load(); old != nil && old.Equal(next) {
		return
	}
	d.trust.current.Store(next)
	if server := d.trust.nats.Load(); server != nil {
		if err := server.RecheckCertificates(); err != nil {
			d.log.Error("NATS clients of a removed CA may still be connected; reload or restart the node", "error", err)
		}
	}
	d.recheckHTTPCertificates()
}

func (d *Daemon) hasCertificateUsers() bool {
	server := d.trust.nats.Load()
	return server != nil && server.HasCertificateUsers()
}
