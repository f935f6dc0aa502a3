package http

import (
	"crypto/tls"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"
)

// stream adapts a request body and a response body to tcp.Stream. A deadline applies only to
// subsequent calls. If the deadline expires during a call, the stream is closed, because an
// interrupted body cannot be resumed.
type stream struct {
	in, out       direction
	local, remote net.Addr
	state         *tls.ConnectionState
	interrupt     func() // unblocks pending calls without waiting for them

	once    sync.Once
	ended   chan struct{}
	expired atomic.Bool
	drained atomic.Bool // the remote side has closed its body
}

// direction is the read or write half of a stream.
type direction struct {
	transfer func([]byte) (int, error)

	busy  sync.Mutex // held during a call
	timer *time.Timer

	mu       sync.Mutex
	deadline time.Time
}

func (d *direction) setDeadline(at time.Time) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.deadline = at
	return nil
}

// call performs one read or write, subject to the deadline.
func (s *stream) call(d *direction, b []byte) (int, error) {
	d.busy.Lock()
	defer d.busy.Unlock()
	select {
	case <-s.ended:
		return 0, s.orExpired(net.ErrClosed)
	default:
	}
	d.mu.Lock()
	deadline := d.deadline
	d.mu.Unlock()
	if !deadline.IsZero() {
		if d.timer == nil {
			d.timer = time.AfterFunc(time.Until(deadline), s.expire)
		} else {
			d.timer.Reset(time.Until(deadline))
		}
		defer d.timer.Stop()
	}
	n, err := d.transfer(b)
	if err == io.EOF {
		s.drained.Store(true)
	}
	if err != nil {
		select {
		case <-s.ended: // net/http's error for an interrupted call is not informative
			err = s.orExpired(net.ErrClosed)
		default:
		}
	}
	return n, err
}

func (s *stream) expire() {
	s.expired.Store(true)
	s.Close()
}

func (s *stream) orExpired(err error) error {
	if s.expired.Load() {
		return os.ErrDeadlineExceeded
	}
	return err
}

func (s *stream) Close() error {
	s.once.Do(func() {
		close(s.ended)
		s.interrupt()
	})
	return nil
}

func (s *stream) SetDeadline(at time.Time) error {
	s.in.setDeadline(at)
	return s.out.setDeadline(at)
}

func (s *stream) Read(b []byte) (int, error)          { return s.call(&s.in, b) }
func (s *stream) Write(b []byte) (int, error)         { return s.call(&s.out, b) }
func (s *stream) SetReadDeadline(at time.Time) error  { return s.in.setDeadline(at) }
func (s *stream) SetWriteDeadline(at time.Time) error { return s.out.setDeadline(at) }
func (s *stream) LocalAddr() net.Addr                 { return s.local }
func (s *stream) RemoteAddr() net.Addr                { return s.remote }
func (s *stream) TLS() *tls.ConnectionState           { return s.state }
func (s *stream) Finish()                             { s.Close() }

// addr implements net.Addr for a host:port string.
type addr string

func (addr) Network() string  { return "tcp" }
func (a addr) String() string { return string(a) }

// watchedConn wraps a connection that was passed to net/http, and reports when net/http closes it.
type watchedConn struct {
	net.Conn
	closed   func() // may be called more than once
	received atomic.Bool
}

func (w *watchedConn) Read(b []byte) (int, error) {
	n, err := w.Conn.Read(b)
	if n > 0 {
		w.received.Store(true)
	}
	return n, err
}

// Close closes the underlying socket directly. Closing the TLS connection would first send
// close_notify, which blocks if the peer is not reading.
func (w *watchedConn) Close() error {
	defer w.closed()
	for conn := w.Conn; ; {
		wrapper, ok := conn.(interface{ NetConn() net.Conn })
		if !ok {
			return conn.Close()
		}
		conn = wrapper.NetConn()
	}
}
