package daemon

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"sync/atomic"
	"time"

	"github.com/coordd/coordd/pkg/transport/credentials"
)

// optionalTLSListener accepts both TLS and plaintext connections, so that local probes need no
// certificate or CA. httpAccess decides which requests each connection may send.
type optionalTLSListener struct {
	net.Listener
	config   *tls.Config
	verify   func(tls.ConnectionState) error // succeeds for a certificate of this cluster
	failures *handshakeReporter
}

// withOptionalTLS wraps the HTTP listener of a node that has a certificate.
func (d *Daemon) withOptionalTLS(l net.Listener) net.Listener {
	creds := d.creds.Load()
	forClient := func(*tls.ClientHelloInfo) (*tls.Config, error) {
		paceHandshake()
		cfg := serverTLS(creds)
		d.trust.current.Load().Request(cfg, d.hasCertificateUsers())
		return cfg, nil
	}
	return &optionalTLSListener{
		Listener: l,
		config:   &tls.Config{GetConfigForClient: forClient},
		verify:   creds.Clients(true).VerifyConnection,
		failures: newHandshakeReporter(d.log.Named("http"), func() { d.metrics.HandshakeFailed("http") }),
	}
}

// Accept returns the next connection without reading from it.
func (l *optionalTLSListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &optionalTLSConn{Conn: conn, listener: l, local: isLocal(conn), accepted: time.Now(),
		certErr: credentials.ErrNoCertificate}, nil
}

// optionalTLSConn detects TLS from the first byte: no HTTP request starts with the byte of a TLS
// handshake record. The HTTP server's deadlines also apply to the handshake.
type optionalTLSConn struct {
	net.Conn
	listener *optionalTLSListener
	local    bool
	accepted time.Time
	sniffed  bool                     // used only by Read
	secure   atomic.Pointer[tls.Conn] // nil for plaintext
	// certErr is nil if the client has presented a valid certificate of this cluster. The first Read
	// sets it.
	certErr error
	chain   []*x509.Certificate // as presented, not verified; the first Read sets it

	loggedIn atomic.Bool // a request has logged in with the certificate
	revoked  atomic.Bool // after a reload, the certificate identifies no user
	idle     atomic.Bool // between requests; maintained once loggedIn is set
}

const tlsHandshakeRecord = 0x16

// Read detects the protocol on its first call, and returns decrypted data for a TLS connection.
func (c *optionalTLSConn) Read(b []byte) (int, error) {
	if s := c.secure.Load(); s != nil {
		return s.Read(b)
	}
	if c.sniffed || len(b) == 0 {
		return c.Conn.Read(b)
	}
	n, err := c.Conn.Read(b[:1])
	if n == 0 {
		return n, err
	}
	c.sniffed = true
	if b[0] != tlsHandshakeRecord {
		return n, err
	}
	s := tls.Server(&replayConn{c.Conn, true}, c.listener.config)
	c.secure.Store(s)
	if err := s.Handshake(); err != nil {
		c.listener.failures.report(c.RemoteAddr(), err)
		return 0, err
	}
	c.chain = s.ConnectionState().PeerCertificates
	c.certErr = c.listener.verify(s.ConnectionState())
	return s.Read(b)
}

// reportCertificate reports an invalid client certificate that a request depended on.
func (c *optionalTLSConn) reportCertificate() {
	if !errors.Is(c.certErr, credentials.ErrNoCertificate) {
		c.listener.failures.report(c.RemoteAddr(), c.certErr)
	}
}

// Write encrypts the data if the client uses TLS.
func (c *optionalTLSConn) Write(b []byte) (int, error) {
	if s := c.secure.Load(); s != nil {
		return s.Write(b)
	}
	return c.Conn.Write(b)
}

// Close sends close_notify on a TLS connection, but waits only briefly for a client that is not
// reading.
func (c *optionalTLSConn) Close() error {
	if s := c.secure.Load(); s != nil {
		_ = c.Conn.SetWriteDeadline(time.Now().Add(100 * time.Millisecond))
		_ = s.CloseWrite() // fails if the client has disconnected
	}
	return c.Conn.Close()
}

// replayConn replays the TLS record byte that protocol detection consumed.
type replayConn struct {
	net.Conn
	replayPending bool
}

func (r *replayConn) Read(b []byte) (int, error) {
	if r.replayPending && len(b) > 0 {
		b[0] = tlsHandshakeRecord
		r.replayPending = false
		return 1, nil
	}
	return r.Conn.Read(b)
}

// connKey is the context key for a request's connection.
type connKey struct{}

func withConn(ctx context.Context, c net.Conn) context.Context {
	return context.WithValue(ctx, connKey{}, c)
}
