package http

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"log"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/coordd/coordd/pkg/transport/tcp"
)

const (
	// headerBytes limits request and response headers, and frameBytes limits an HTTP/2 frame.
	headerBytes = 8 << 10
	frameBytes  = 64 << 10
	// closeTimeout limits the time to finish a response.
	closeTimeout = time.Second

	noStreams = "the server or its middleware does not support full-duplex streaming"
)

// serve turns a request into a stream, passes the stream to accept, and returns when the stream is
// closed. abort interrupts a blocked write.
func serve(w http.ResponseWriter, r *http.Request, abort func(), accept func(*stream) bool) {
	if r.ProtoMajor == 1 {
		// Close the connection after this request. Otherwise net/http delays the response until the
		// request body has been read.
		w.Header().Set("Connection", "close")
	}
	control := http.NewResponseController(w)
	switch {
	case r.Method != http.MethodPost:
		w.Header().Set("Allow", http.MethodPost)
		http.Error(w, "method not allowed: the peer endpoint requires POST", http.StatusMethodNotAllowed)
		return
	case r.Header.Get("Content-Type") != contentType:
		http.Error(w, "unsupported content type: the peer endpoint requires "+contentType, http.StatusUnsupportedMediaType)
		return
	case errors.Join(control.EnableFullDuplex(), control.SetReadDeadline(time.Time{}),
		control.SetWriteDeadline(time.Time{})) != nil:
		http.Error(w, noStreams, http.StatusNotImplemented)
		return
	}
	w.Header().Set("Content-Type", contentType)
	w.Header().Set("Cache-Control", "no-store, no-transform")
	if control.Flush() != nil {
		return
	}
	s := &stream{local: addr(r.Host), remote: addr(r.RemoteAddr), state: r.TLS, ended: make(chan struct{})}
	s.in.transfer = r.Body.Read
	s.out.transfer = func(b []byte) (int, error) {
		if _, err := w.Write(b); err != nil {
			return 0, err
		}
		return len(b), control.Flush()
	}
	// This goroutine interrupts the I/O itself, because w must not be used after serve returns.
	s.interrupt = func() {}
	if accept(s) {
		<-s.ended
	}
	past := time.Unix(1, 0)
	control.SetReadDeadline(past)
	if s.out.busy.TryLock() {
		control.SetWriteDeadline(time.Now().Add(closeTimeout))
	} else {
		control.SetWriteDeadline(past)
		abort()
		s.out.busy.Lock()
	}
	defer s.out.busy.Unlock()
	s.in.busy.Lock() // wait for a pending read
	defer s.in.busy.Unlock()
}

// Accept serves a connection to the transport's dedicated port. Each connection carries one stream,
// so package tcp's connection limits also apply to streams.
func (c *carrier) Accept(ctx context.Context, conn net.Conn, state *tls.ConnectionState) (tcp.Stream, error) {
	open, closed := context.WithCancel(context.Background())
	own := &watchedConn{Conn: conn, closed: closed}
	streams := make(chan tcp.Stream)
	var used atomic.Bool
	handler := func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != c.path || used.Swap(true) {
			w.Header().Set("Connection", "close")
			http.Error(w, "not found: this peer port serves one request per connection, at "+c.path, http.StatusNotFound)
			return
		}
		serve(w, r, func() { own.Close() }, func(s *stream) bool {
			s.state = state
			select {
			case streams <- accepted{s, r.ProtoMajor > 1, open.Done()}:
				return true
			case <-ctx.Done():
				return false
			}
		})
	}
	var protocols http.Protocols
	protocols.SetHTTP1(true)
	protocols.SetUnencryptedHTTP2(true) // TLS has already been terminated
	server := &http.Server{Handler: http.HandlerFunc(handler), Protocols: &protocols, MaxHeaderBytes: headerBytes,
		HTTP2:    &http.HTTP2Config{MaxConcurrentStreams: 1, MaxReadFrameSize: frameBytes},
		ErrorLog: log.New(io.Discard, "", 0)} // unauthenticated peers must not flood the log
	// Returns immediately; the connection is served in the background.
	server.Serve(&oneConn{conn: own})
	select {
	case s := <-streams:
		return s, nil
	case <-open.Done():
		return nil, io.EOF
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// accepted is a server-side stream. Package tcp closes the underlying connection when the stream
// ends.
type accepted struct {
	*stream
	buffered   bool // an HTTP/2 flush returns before the bytes reach the kernel
	clientGone <-chan struct{}
}

// Finish gives the connecting peer time to read the last frame and disconnect. If the request ended
// cleanly, the response must end cleanly too, or a proxy would report a failure.
func (a accepted) Finish() {
	a.Close()
	if a.buffered || a.drained.Load() {
		select {
		case <-a.clientGone:
		case <-time.After(closeTimeout):
		}
	}
}

// oneConn is a listener that yields a single connection.
type oneConn struct {
	conn     net.Conn
	accepted bool
}

func (l *oneConn) Accept() (net.Conn, error) {
	if l.accepted {
		return nil, net.ErrClosed
	}
	l.accepted = true
	return l.conn, nil
}

func (l *oneConn) Close() error   { return nil }
func (l *oneConn) Addr() net.Addr { return l.conn.LocalAddr() }
