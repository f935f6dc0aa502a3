package daemon

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/coordd/coordd/internal/config"
	"github.com/coordd/coordd/internal/console"
	"github.com/coordd/coordd/internal/gateway"
)

// optionalTLSListener accepts both TLS and plaintext connections, so that local probes need no
// certificate or CA. requireTLS decides which requests each connection may send.
type optionalTLSListener struct {
	net.Listener
	tls *tls.Config
}

// Accept returns the next connection without reading from it.
func (l optionalTLSListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &optionalTLSConn{Conn: conn, config: l.tls}, nil
}

// optionalTLSConn detects TLS from the first byte: no HTTP request starts with the byte of a TLS
// handshake record. The HTTP server's deadlines also apply to the handshake.
type optionalTLSConn struct {
	net.Conn
	config *tls.Config
	begun  bool                     // used only by Read
	secure atomic.Pointer[tls.Conn] // nil for plaintext
}

const tlsHandshakeRecord = 0x16

// Read detects the protocol on its first call, and returns decrypted data for a TLS connection.
func (c *optionalTLSConn) Read(b []byte) (int, error) {
	if s := c.secure.Load(); s != nil {
		return s.Read(b)
	}
	if c.begun || len(b) == 0 {
		return c.Conn.Read(b)
	}
	n, err := c.Conn.Read(b[:1])
	if n == 0 {
		return n, err
	}
	c.begun = true
	if b[0] != tlsHandshakeRecord {
		return n, err
	}
	s := tls.Server(&replayConn{c.Conn, true}, c.config)
	c.secure.Store(s)
	return s.Read(b)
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
	back bool
}

func (r *replayConn) Read(b []byte) (int, error) {
	if r.back && len(b) > 0 {
		b[0], r.back = tlsHandshakeRecord, false
		return 1, nil
	}
	return r.Conn.Read(b)
}

// connKey is the context key for a request's connection.
type connKey struct{}

func withConn(ctx context.Context, c net.Conn) context.Context {
	return context.WithValue(ctx, connKey{}, c)
}

// requireTLS requires remote HTTP clients to use TLS and present a certificate issued for this
// cluster, as the other listeners do. /livez and /readyz require only TLS, because probes have no
// certificate. If NATS authenticates clients, the API relies on that authentication, and the API
// and the console also require only TLS. If metricsByToken is not nil, it handles the requests for
// /metrics that have no certificate.
func requireTLS(next http.Handler, requiresLogin bool, metricsByToken http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		c, _ := r.Context().Value(connKey{}).(*optionalTLSConn)
		switch secure := c.secure.Load(); {
		case config.IsLoopback(r.RemoteAddr):
		case secure == nil:
			http.Error(w, "HTTPS required", http.StatusBadRequest)
			return
		case len(secure.ConnectionState().PeerCertificates) > 0, r.URL.Path == "/livez", r.URL.Path == "/readyz",
			requiresLogin && (gateway.Serves(r) || console.Serves(r)):
		case r.URL.Path == "/metrics" && metricsByToken != nil:
			metricsByToken.ServeHTTP(w, r)
			return
		default:
			http.Error(w, "client certificate required: create one with `coordd pki issue --client NAME`", http.StatusForbidden)
			return
		}
		next.ServeHTTP(w, r)
	})
}
