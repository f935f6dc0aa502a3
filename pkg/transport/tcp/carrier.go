package tcp

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
	"time"

	"github.com/coordd/coordd/pkg/transport"
)

// Carrier tunnels frames through another protocol, as the HTTP transport does. A Carrier sits
// between TLS and the framing layer. Connections that use the carrier's protocol must start with
// three uppercase letters. These bytes cannot be mistaken for a raw frame, because the length would
// exceed the handshake limit.
type Carrier interface {
	// Name returns the transport's name for handshakes and metrics.
	Name() string
	// Protocols returns the ALPN protocols to offer as the dialer (caller is true) or the listener.
	Protocols(caller bool) []string
	// Open opens a stream to address, normally over a connection returned by connect. ctx applies
	// only to opening the stream.
	Open(ctx context.Context, address string, connect func() (net.Conn, error)) (Stream, error)
	// Accept waits for the stream on an incoming connection. state is nil without TLS.
	Accept(ctx context.Context, conn net.Conn, state *tls.ConnectionState) (Stream, error)
}

// Stream is a connection tunneled through a Carrier's protocol. Config.Listener may also return
// Streams.
type Stream interface {
	net.Conn
	// TLS returns the TLS state of the underlying connection, or nil without TLS.
	TLS() *tls.ConnectionState
	// Finish closes an incoming stream after giving written data time to drain.
	Finish()
}

// ErrNotCarried is returned by Carrier.Open if the remote side closed the connection without
// responding in the carrier's protocol.
var ErrNotCarried = errors.New("closed by peer without a response")

// label returns the transport label for metrics.
func (c *Config) label() string {
	if c.Carrier != nil {
		return c.Carrier.Name()
	}
	return transportLabel
}

// tlsConfig returns the TLS configuration for the dialing or the listening side.
func (t *Transport) tlsConfig(caller bool) *tls.Config {
	cfg := t.cfg.Credentials.Peers()
	if t.cfg.Carrier != nil {
		cfg.NextProtos = t.cfg.Carrier.Protocols(caller)
	}
	return cfg
}

// open returns a connection to address that is ready for the first frame.
func (t *Transport) open(ctx context.Context, address string, resolve resolver, plaintext bool) (net.Conn, error) {
	if t.cfg.Carrier == nil || address == "" {
		return t.dialVerified(ctx, address, resolve, plaintext)
	}
	opening, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	timeout := t.responseTimeout(ctx)
	limit := time.AfterFunc(timeout, func() { cancel(os.ErrDeadlineExceeded) })
	defer limit.Stop()
	stream, err := t.cfg.Carrier.Open(opening, address, func() (net.Conn, error) {
		limit.Stop() // DNS, dialing and TLS have separate deadlines
		defer limit.Reset(timeout)
		conn, err := t.dialVerified(ctx, address, resolve, plaintext)
		if err == nil {
			tune(conn, &t.cfg)
			conn.SetDeadline(time.Time{})
		}
		return conn, err
	})
	switch {
	case errors.Is(err, ErrNotCarried):
		// The member may have closed the connection because it uses a different transport. Retry
		// with raw frames, so that the member can respond with a rejection reason.
		return t.dialVerified(ctx, address, resolve, plaintext)
	case err != nil:
		return nil, err
	}
	if r := t.verified(stream); r != nil {
		stream.Close()
		return nil, r
	}
	return stream, nil
}

// unwrap returns the connection that carries the connecting peer's frames. Raw frames are accepted
// even if a carrier is configured, so that Ask works and a member with a different transport
// receives a rejection.
func (t *Transport) unwrap(conn net.Conn) (net.Conn, error) {
	if _, ok := conn.(Stream); ok {
		return conn, nil
	}
	if t.cfg.Carrier == nil {
		return t.serverHandshake(conn)
	}
	deadline := time.Now().Add(t.cfg.HandshakeTimeout)
	conn, err := t.serverHandshake(conn)
	if err != nil {
		return nil, err
	}
	begun := &peekedConn{Conn: conn}
	if _, err := io.ReadFull(conn, begun.head[:]); err != nil {
		return nil, err
	}
	for _, b := range begun.head {
		if b < 'A' || b > 'Z' {
			return begun, nil
		}
	}
	ctx, cancel := context.WithDeadlineCause(t.closedCtx, deadline, os.ErrDeadlineExceeded)
	defer cancel()
	conn.SetDeadline(time.Time{})
	stream, err := t.cfg.Carrier.Accept(ctx, begun, tlsOf(conn))
	if err != nil {
		return nil, err
	}
	stream.SetDeadline(deadline)
	return stream, nil
}

// verified verifies the certificate of a stream's underlying connection. An application's server or
// client may have established that connection, and may trust CAs other than the cluster's.
func (t *Transport) verified(conn net.Conn) *transport.Refusal {
	stream, ok := conn.(Stream)
	if !ok || stream.TLS() == nil || t.cfg.Credentials == nil {
		return nil
	}
	rules := t.cfg.Credentials.Peers()
	err := rules.VerifyConnection(*stream.TLS())
	if err == nil && stream.TLS().Version < rules.MinVersion {
		err = errors.New("peer connections require " + tls.VersionName(rules.MinVersion))
	}
	if err == nil {
		return nil
	}
	r := &transport.Refusal{Kind: transport.RejectTLS, Text: err.Error()}
	errors.As(tlsRejection(err, remoteHost(conn)), &r)
	return r
}

// tlsOf returns a connection's TLS state, or nil without TLS.
func tlsOf(conn net.Conn) *tls.ConnectionState {
	switch c := conn.(type) {
	case *tls.Conn:
		state := c.ConnectionState()
		return &state
	case *peekedConn:
		return tlsOf(c.Conn)
	case Stream:
		return c.TLS()
	}
	return nil
}
