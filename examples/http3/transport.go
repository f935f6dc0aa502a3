package http3

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"sync"
	"syscall"
	"time"

	"github.com/quic-go/quic-go"
	h3 "github.com/quic-go/quic-go/http3"

	peerhttp "github.com/coordd/coordd/pkg/transport/http"
)

const (
	// headerBytes limits request and response headers.
	headerBytes = 8 << 10
	// requestTimeout is how long a connection may stay open without a request.
	requestTimeout = 5 * time.Second
	// keepAlive keeps QUIC's idle timeout from closing a healthy connection. The HTTP transport
	// detects dead peers itself.
	keepAlive = 10 * time.Second
	// probeDelay is how long a handshake may take before the dialer checks for a missing listener.
	probeDelay = 100 * time.Millisecond

	noError = quic.ApplicationErrorCode(h3.ErrCodeNoError)
)

// Transport implements transport.Transport and transport.Statistics over HTTP/3.
type Transport struct {
	*peerhttp.Transport
	socket   *quic.Transport
	tls      *tls.Config
	stopping context.Context // canceled to close all connections
	stop     context.CancelFunc

	mu      sync.Mutex     // orders running.Go before running.Wait
	running sync.WaitGroup // the accept loop, and one goroutine per connection
}

// New returns a transport that sends and receives on socket. If New succeeds, the transport owns
// the socket. cfg.TCP.Credentials is required, and cfg.TCP.Advertise defaults to the socket's
// address.
func New(socket net.PacketConn, cfg peerhttp.Config) (*Transport, error) {
	local, _ := socket.LocalAddr().(*net.UDPAddr)
	switch {
	case local == nil:
		return nil, fmt.Errorf("http3: invalid socket address %s: must be a UDP address", socket.LocalAddr())
	case local.IP.IsUnspecified() && cfg.TCP.Advertise == "":
		return nil, fmt.Errorf("http3: peers cannot reach the wildcard address %s: set TCP.Advertise", local)
	case cfg.TCP.Credentials == nil || cfg.TCP.Plaintext:
		return nil, errors.New("http3: QUIC requires TLS: set TCP.Credentials, and do not set TCP.Plaintext")
	case cfg.TCP.Listen != "" || cfg.TCP.Listener != nil || cfg.RoundTripper != nil ||
		cmp.Or(cfg.Version, peerhttp.Auto) != peerhttp.Auto:
		return nil, errors.New("http3: TCP.Listen, TCP.Listener, RoundTripper and Version must not be set")
	}
	t := &Transport{socket: &quic.Transport{Conn: socket}, tls: h3.ConfigureTLSConfig(cfg.TCP.Credentials.Peers())}
	cfg.TCP.Advertise = cmp.Or(cfg.TCP.Advertise, local.String())
	cfg.RoundTripper = client{t}
	var err error
	if t.Transport, err = peerhttp.New(cfg); err != nil {
		return nil, err
	}
	// Unlike ListenEarly, Listen verifies the peer's certificate before any request is served.
	listener, err := t.socket.Listen(t.tls, &quic.Config{KeepAlivePeriod: keepAlive, MaxIncomingStreams: 1})
	if err != nil {
		return nil, fmt.Errorf("http3: failed to listen on %s: %w", local, err)
	}
	t.stopping, t.stop = context.WithCancel(context.Background())
	t.running.Go(func() { t.serve(listener, cmp.Or(cfg.Path, peerhttp.DefaultPath)) })
	return t, nil
}

// serve accepts connections until Close.
func (t *Transport) serve(listener *quic.Listener, path string) {
	defer listener.Close()
	server := &h3.Server{MaxHeaderBytes: headerBytes, ReadHeaderTimeout: requestTimeout, IdleTimeout: requestTimeout,
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path != path {
				http.NotFound(w, r)
				return
			}
			t.ServeHTTP(fullDuplex{w}, r)
		})}
	for {
		conn, err := listener.Accept(t.stopping)
		if err != nil {
			return
		}
		t.closeWhenDone(conn.Context(), conn)
		t.running.Go(func() { server.ServeQUICConn(conn) })
	}
}

// fullDuplex adds EnableFullDuplex, which the HTTP transport requires and quic-go lacks. HTTP/3
// streams are always full duplex.
type fullDuplex struct{ http.ResponseWriter }

func (fullDuplex) EnableFullDuplex() error       { return nil }
func (w fullDuplex) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// client sends each request on a new connection, which lasts until the request is canceled.
type client struct{ *Transport }

// RoundTrip implements http.RoundTripper.
func (c client) RoundTrip(r *http.Request) (*http.Response, error) {
	conn, err := c.dial(r.Context(), r.URL.Host)
	if err != nil {
		r.Body.Close()
		return nil, err
	}
	c.closeWhenDone(r.Context(), conn)
	return (&h3.Transport{MaxResponseHeaderBytes: headerBytes}).NewClientConn(conn).RoundTrip(r)
}

func (t *Transport) dial(ctx context.Context, address string) (*quic.Conn, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	network := "ip" // a wildcard IPv6 socket reaches both families
	if local := t.socket.Conn.LocalAddr().(*net.UDPAddr).IP; local.To4() != nil {
		network = "ip4"
	} else if !local.IsUnspecified() {
		network = "ip6"
	}
	// ResolveUDPAddr has no context, so it receives only a literal address.
	ips, err := net.DefaultResolver.LookupNetIP(ctx, network, host)
	if err != nil {
		return nil, err
	}
	for _, ip := range ips {
		var conn *quic.Conn
		conn, err = t.dialIP(ctx, net.JoinHostPort(ip.Unmap().String(), port))
		if !errors.Is(err, syscall.ECONNREFUSED) {
			return conn, err
		}
	}
	return nil, err
}

// dialIP connects to a literal address. The error wraps ECONNREFUSED if no process listens there,
// which a node must know before it bootstraps.
func (t *Transport) dialIP(ctx context.Context, address string) (*quic.Conn, error) {
	remote, err := net.ResolveUDPAddr("udp", address)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	probe := time.AfterFunc(probeDelay, func() {
		if err := probePort(ctx, remote); errors.Is(err, syscall.ECONNREFUSED) {
			cancel(err)
		}
	})
	defer probe.Stop()
	conn, err := t.socket.Dial(ctx, remote, t.tls, &quic.Config{KeepAlivePeriod: keepAlive, MaxIncomingStreams: -1})
	if err != nil && ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	return conn, err
}

// probePort sends a datagram that QUIC ignores, and waits for an error. Only a connected socket
// receives ICMP's "port unreachable", so the shared socket cannot detect a missing listener.
func probePort(ctx context.Context, remote *net.UDPAddr) error {
	conn, err := net.DialUDP("udp", nil, remote)
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	if _, err := conn.Write([]byte{0}); err != nil {
		return err
	}
	_, err = conn.Read(make([]byte, 1))
	return err
}

// closeWhenDone closes conn when ctx is canceled or the transport closes. Closing only the socket
// would not notify the peer.
func (t *Transport) closeWhenDone(ctx context.Context, conn *quic.Conn) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.stopping.Err() != nil {
		conn.CloseWithError(noError, "")
		return
	}
	t.running.Go(func() {
		select {
		case <-ctx.Done():
		case <-t.stopping.Done():
		}
		conn.CloseWithError(noError, "")
	})
}

// Close flushes and closes the peer streams, then closes the connections and the socket.
func (t *Transport) Close(ctx context.Context) error {
	err := t.Transport.Close(ctx)
	t.mu.Lock()
	t.stop()
	t.mu.Unlock()
	t.running.Wait()
	t.socket.Close()
	t.socket.Conn.Close() // fails only if Close was called before
	return err
}
