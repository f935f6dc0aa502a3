package daemon

import (
	"context"
	"crypto/x509"
	"net"
	"net/http"
	"time"

	"github.com/coordd/coordd/internal/gateway"
)

// proxiedKey is the context key that marks a request from a trusted proxy.
type proxiedKey struct{}

// resolveCaller returns the request with its caller's address. The certificate of a forwarded
// request is the proxy's own, and must not log in every caller of that proxy.
func resolveCaller(proxies trustedProxies, r *http.Request) *http.Request {
	resolved := proxies.resolve(r)
	if proxies.forwarded(r) {
		return resolved.WithContext(context.WithValue(r.Context(), proxiedKey{}, true))
	}
	return resolved
}

// certificateLogin implements [gateway.Config.CertificateLogin].
func (d *Daemon) certificateLogin(r *http.Request) (gateway.CertificateLogin, error) {
	var chain []*x509.Certificate
	conn, _ := r.Context().Value(connKey{}).(*optionalTLSConn)
	switch {
	case conn != nil:
		chain = conn.chain
	case r.TLS != nil: // the server of an embedding program
		chain = r.TLS.PeerCertificates
	}
	if len(chain) == 0 || !d.hasCertificateUsers() || r.Context().Value(proxiedKey{}) != nil {
		return gateway.CertificateLogin{}, nil
	}
	user, expires, err := d.nats.CertificateUser(chain, time.Now())
	switch {
	case err == nil:
		if conn != nil && !conn.loggedIn.Swap(true) {
			d.trust.loggedIn.Store(conn, nil)
		}
		return gateway.CertificateLogin{User: user, Expires: expires}, nil
	case d.wasAccepted(conn, chain):
		err = gateway.ErrStaleCertificate
	}
	return gateway.CertificateLogin{}, err
}

// wasAccepted reports whether a rejected certificate identified a user earlier in its connection.
// If conn is nil, the age of the connection is unknown, so every expired certificate of a user counts.
func (d *Daemon) wasAccepted(conn *optionalTLSConn, chain []*x509.Certificate) bool {
	earlier := chain[0].NotAfter
	if conn != nil {
		if conn.loggedIn.Load() {
			return true
		}
		earlier = conn.accepted
	}
	_, _, err := d.nats.CertificateUser(chain, earlier)
	return err == nil && earlier.Before(time.Now())
}

// isClusterCertificate reports whether chain is currently valid under a member CA.
func (d *Daemon) isClusterCertificate(chain []*x509.Certificate) bool {
	id, err := d.trust.current.Load().Verify(chain, time.Now())
	return err == nil && id.OfCluster
}

// recheckHTTPCertificates ends the connections, waits and streams whose certificates no longer
// identify a user. A connection with a request in flight closes after the response.
func (d *Daemon) recheckHTTPCertificates() {
	api := d.api.Load()
	if api == nil {
		return
	}
	for key := range d.trust.loggedIn.Range {
		conn := key.(*optionalTLSConn)
		if _, _, err := d.nats.CertificateUser(conn.chain, time.Now()); err != nil {
			conn.revoked.Store(true)
			conn.closeIfRevokedAndIdle()
		}
	}
	api.RecheckCertificates()
}

// onConnState implements [http.Server.ConnState].
func (d *Daemon) onConnState(c net.Conn, state http.ConnState) {
	d.httpConns.onStateChange(c, state)
	conn, ok := c.(*optionalTLSConn)
	if !ok || !conn.loggedIn.Load() {
		return
	}
	conn.idle.Store(state == http.StateIdle)
	conn.closeIfRevokedAndIdle()
	if state == http.StateClosed {
		d.trust.loggedIn.Delete(conn)
	}
}

func (c *optionalTLSConn) closeIfRevokedAndIdle() {
	if c.revoked.Load() && c.idle.Load() {
		_ = c.Conn.Close() // fails only if the connection is already closed
	}
}
