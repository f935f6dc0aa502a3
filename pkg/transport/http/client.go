package http

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"sync/atomic"
	"syscall"

	"github.com/coordd/coordd/pkg/transport/internal/exchange"
	"github.com/coordd/coordd/pkg/transport/tcp"
)

// chunkBytes is large enough for net/http's body copy buffer plus the chunk framing, so that each
// chunk is sent in a single write.
const chunkBytes = 33 << 10

// call is the client side of a stream.
type call struct {
	*stream
	body *io.PipeWriter
}

// CloseWrite closes the request body.
func (c call) CloseWrite() error { return c.body.Close() }

// Open sends the request headers and waits for the response headers.
func (c *carrier) Open(ctx context.Context, address string, connect func() (net.Conn, error)) (tcp.Stream, error) {
	source, body := io.Pipe()
	s := &stream{local: addr(""), remote: addr(address), ended: make(chan struct{})}
	client, https := c.roundTripper, c.secure
	var own *watchedConn
	if client == nil {
		conn, err := connect()
		if err != nil {
			return nil, err
		}
		if secured, ok := conn.(*tls.Conn); ok {
			state := secured.ConnectionState()
			s.state = &state
		}
		// net/http does not report a closed connection while it is blocked reading the request
		// body.
		own = &watchedConn{Conn: conn, closed: func() { source.Close() }}
		client, https = c.clientOn(own, s.state)
	}
	streamCtx, cancel := context.WithCancel(context.Background())
	s.interrupt = func() {
		if own != nil {
			own.Close()
		}
		cancel()
		source.Close()
	}
	stop := context.AfterFunc(ctx, func() { s.Close() })
	response, err := sendRequest(client, c.request(address, https, source).WithContext(streamCtx))
	if err == nil {
		context.AfterFunc(streamCtx, func() { response.Body.Close() })
	}
	switch {
	case !stop():
		if err = context.Cause(ctx); errors.Is(err, os.ErrDeadlineExceeded) {
			err = fmt.Errorf("no response: the member is stalled, "+
				"or a proxy buffers bodies instead of streaming them in both directions: %w", err)
		}
	case err == nil:
		err = c.checkResponse(response)
	case own != nil && !own.received.Load():
		err = fmt.Errorf("%w: %w", tcp.ErrNotCarried, err)
	}
	if err != nil {
		s.Close()
		return nil, fmt.Errorf("POST %s: %w", c.path, err)
	}
	if own == nil {
		s.state = response.TLS
	}
	s.in.transfer = response.Body.Read
	s.out.transfer = body.Write
	return call{s, body}, nil
}

// request builds a POST request with an unknown content length. The connection is closed after the
// request.
func (c *carrier) request(address string, https bool, body io.ReadCloser) *http.Request {
	to := &url.URL{Scheme: "http", Host: address, Path: c.path}
	if https {
		to.Scheme = "https"
	}
	return &http.Request{Method: http.MethodPost, URL: to, Body: body, ContentLength: -1, Close: true,
		Header: http.Header{"Content-Type": {contentType}, "Accept-Encoding": {"identity"}, "User-Agent": {"coordd"}}}
}

// clientOn returns a client that sends one request on an established connection. Only HTTP/2 needs
// to know whether the connection uses TLS, because HTTP/2 sends the scheme.
func (c *carrier) clientOn(conn *watchedConn, state *tls.ConnectionState) (client *http.Transport, https bool) {
	https = state != nil && state.NegotiatedProtocol == "h2"
	var protocols http.Protocols
	switch {
	case https:
		protocols.SetHTTP2(true)
	case state == nil && !c.permits(1):
		protocols.SetUnencryptedHTTP2(true)
	default:
		protocols.SetHTTP1(true)
	}
	var used atomic.Bool
	dial := func(context.Context, string, string) (net.Conn, error) {
		switch {
		case used.Swap(true):
			return nil, net.ErrClosed
		case https:
			return conn.Conn, nil
		}
		return conn, nil
	}
	return &http.Transport{DialContext: dial, DialTLSContext: dial, Protocols: &protocols, WriteBufferSize: chunkBytes,
		MaxResponseHeaderBytes: headerBytes}, https
}

// checkResponse returns an error unless r is a valid peer stream response.
func (c *carrier) checkResponse(r *http.Response) error {
	switch {
	case r.StatusCode == http.StatusLengthRequired, r.StatusCode == http.StatusRequestEntityTooLarge:
		return fmt.Errorf("status %d: a proxy limits the body size, but peer streams are unbounded", r.StatusCode)
	case r.StatusCode == http.StatusNotImplemented:
		return fmt.Errorf("status %d: %s", r.StatusCode, noStreams)
	case r.StatusCode == http.StatusServiceUnavailable && r.Header.Get(stoppedHeader) != "":
		return fmt.Errorf("status %d: the server is up, but the member is not running: %w",
			r.StatusCode, syscall.ECONNREFUSED)
	case r.StatusCode >= http.StatusInternalServerError:
		return fmt.Errorf("status %d: the server is up, but the member is not running or not reachable from there",
			r.StatusCode)
	case r.StatusCode != http.StatusOK, r.Header.Get("Content-Type") != contentType:
		return fmt.Errorf("status %d: the server has no member at this path; use the member's tcp.Config.Listen address",
			r.StatusCode)
	case !c.permits(r.ProtoMajor):
		return fmt.Errorf("server responded with %s, but HTTP version %s is required", r.Proto, c.permitted())
	}
	return nil
}

func sendRequest(client http.RoundTripper, request *http.Request) (_ *http.Response, err error) {
	defer exchange.PanicAsError("Config.RoundTripper", &err)
	return client.RoundTrip(request)
}
