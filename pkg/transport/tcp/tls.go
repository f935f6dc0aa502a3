package tcp

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"syscall"
	"time"

	"github.com/coordd/coordd/internal/raft/remedy"
	"github.com/coordd/coordd/pkg/transport"
	"github.com/coordd/coordd/pkg/transport/credentials"
)

// tlsAdvice explains how to fix a connection where only one side uses TLS.
const tlsAdvice = "start both nodes with --node-tls-cert, --node-tls-key and --node-tls-ca; " +
	"during a rolling migration to TLS, set --insecure on the nodes that have certificates so that they also " +
	"accept plaintext"

// dialVerified dials address and, if credentials are configured, authenticates the remote side as a
// cluster member. If plaintext is true, dialVerified falls back to plaintext when the remote side
// does not support TLS.
func (t *Transport) dialVerified(
	ctx context.Context, address string, resolve resolver, plaintext bool,
) (net.Conn, error) {
	conn, err := t.dial(ctx, address, resolve)
	if err != nil || t.cfg.Credentials == nil {
		return conn, err
	}
	secured, err := t.clientHandshake(ctx, conn, address)
	if err == nil {
		return secured, nil
	}
	closeNow(conn)
	if plaintext && errors.Is(err, errPlaintext) {
		return t.dial(ctx, address, resolve)
	}
	return nil, err
}

// errPlaintext means that the remote side aborted the TLS handshake in a way that suggests TLS is
// disabled.
var errPlaintext = errors.New("peer may not have TLS enabled")

// clientHandshake performs the client side of the TLS handshake.
func (t *Transport) clientHandshake(ctx context.Context, conn net.Conn, address string) (net.Conn, error) {
	conn.SetDeadline(time.Now().Add(t.responseTimeout(ctx)))
	secured := tls.Client(conn, t.tlsConfig(true))
	err := secured.HandshakeContext(ctx)
	var noTLS tls.RecordHeaderError
	switch {
	case errors.As(err, &noTLS):
		return nil, fmt.Errorf("TLS handshake with %s: %w: %w: %s", address, errPlaintext, err, remedy.ForLibrary(tlsAdvice))
	case isPeerClosed(err):
		return nil, fmt.Errorf("TLS handshake with %s: %w: %w, or is stopping or busy", address, closedBy(err), errPlaintext)
	case err != nil:
		return nil, tlsRejection(err, address)
	}
	return secured, nil
}

// serverHandshake prepares an accepted connection for the first frame. verifyIdentity checks a
// plaintext connection later, after the connecting peer has identified itself.
func (t *Transport) serverHandshake(conn net.Conn) (net.Conn, error) {
	begun := &peekedConn{Conn: conn}
	if _, err := io.ReadFull(conn, begun.head[:]); err != nil {
		return nil, err
	}
	remote := remoteHost(conn)
	switch {
	case !begun.isTLS():
		return begun, nil
	case t.cfg.Credentials == nil:
		r := &transport.Refusal{
			Kind: transport.RejectTLS,
			Text: fmt.Sprintf("%s uses TLS, but this member has no certificate: %s", remote, tlsAdvice),
		}
		conn.Write(rejectionFrame(r)) // send the reason in plaintext instead of just closing
		return nil, r
	}
	secured := tls.Server(begun, t.tlsConfig(false))
	if err := secured.HandshakeContext(t.closedCtx); err != nil {
		return nil, tlsRejection(err, remote)
	}
	return secured, nil
}

// verifyIdentity checks the peer's claimed identity against its certificate and the configuration,
// and returns nil if they match or authentication is not required. Both sides of each connection
// call verifyIdentity.
func (t *Transport) verifyIdentity(conn net.Conn, claimed transport.Identity) *transport.Refusal {
	if t.cfg.Credentials == nil {
		return nil
	}
	member, remote := "", remoteHost(conn)
	if state := tlsOf(conn); state != nil {
		if r := t.verified(conn); r != nil {
			return r
		}
		member = credentials.PeerOf(*state)
	}
	switch {
	case member == "" && t.cfg.Plaintext:
		return nil
	case member == "":
		return &transport.Refusal{Kind: transport.RejectTLS, Text: fmt.Sprintf(
			"%s does not use TLS, but this member requires it: %s", remote, tlsAdvice)}
	case member != claimed.Name:
		return &transport.Refusal{Kind: transport.RejectMember, Text: fmt.Sprintf(
			"%s claims to be member %q but presented the certificate of %q", remote, claimed.Name, member)}
	}
	for _, p := range t.list() {
		if p.ID == claimed.Member && !t.matchesName(&p, claimed) {
			return &transport.Refusal{Kind: transport.RejectMember, Text: fmt.Sprintf(
				"%s claims to be member %s (%q) but presented the certificate of %q", remote, p.ID, p.Name, member)}
		}
	}
	return nil
}

// matchesName reports whether the peer list entry matches the authenticated name. Without
// credentials, matchesName always returns true.
func (t *Transport) matchesName(p *transport.Peer, proved transport.Identity) bool {
	return t.cfg.Credentials == nil || p.Name == proved.Name
}

// tlsRejection converts a TLS handshake error to a Refusal, except for timeouts and disconnects.
func tlsRejection(err error, remote string) error {
	kind, text := transport.RejectTLS, err.Error()
	switch {
	case isPeerClosed(err), errors.Is(err, os.ErrDeadlineExceeded), errors.Is(err, context.Canceled):
		return err
	case errors.Is(err, credentials.ErrOtherCluster):
		kind = transport.RejectCluster
	case isAlert(err):
		text = describeAlert(err)
	}
	return &transport.Refusal{Kind: kind, Text: remote + ": " + text}
}

// isPeerClosed reports whether err means that the remote side closed the connection.
func isPeerClosed(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, net.ErrClosed) ||
		errors.Is(err, io.ErrClosedPipe) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
}

// isAlert reports whether err is a TLS alert from the remote side. In TLS 1.3, a client learns that
// its certificate was rejected only on the first read after the handshake.
func isAlert(err error) bool {
	var op *net.OpError
	return errors.As(err, &op) && op.Op == "remote error"
}

// describeAlert explains a TLS alert from the remote side.
func describeAlert(err error) string {
	return fmt.Sprintf("peer rejected this member's certificate (%s): see the peer's log for the reason", err)
}

// peekedConn is a connection whose first bytes have already been read.
type peekedConn struct {
	net.Conn
	head [3]byte
	used int
}

// isTLS reports whether the first bytes start a TLS handshake record. A plaintext frame cannot
// start with these bytes, because its length would exceed the handshake limit.
func (c *peekedConn) isTLS() bool { return c.head[0] == 0x16 && c.head[1] == 3 && c.head[2] != 0 }

// Read returns the peeked bytes first and then reads from the connection.
func (c *peekedConn) Read(b []byte) (int, error) {
	if c.used < len(c.head) {
		n := copy(b, c.head[c.used:])
		c.used += n
		return n, nil
	}
	return c.Conn.Read(b)
}

// NetConn returns the underlying connection.
func (c *peekedConn) NetConn() net.Conn { return c.Conn }
