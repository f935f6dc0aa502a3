//go:build unix

package tcp

import (
	"errors"
	"net"
	"syscall"
)

// socket wraps an OS socket that the Go runtime has made non-blocking. A socket is not safe for
// concurrent use.
type socket struct {
	raw   syscall.RawConn
	write func(fd uintptr) // allocated once; reads b, and sets n and err

	b   []byte
	n   int
	err error
}

// tryWriterOf returns a non-blocking writer for conn, or nil if conn does not support one.
func tryWriterOf(conn net.Conn) tryWriter {
	switch c := conn.(type) {
	case tryWriter:
		return c
	case *net.TCPConn, *net.UnixConn:
		raw, err := c.(syscall.Conn).SyscallConn()
		if err != nil {
			return nil
		}
		s := &socket{raw: raw}
		s.write = func(fd uintptr) {
			s.n, s.err = syscall.Write(int(fd), s.b)
			for errors.Is(s.err, syscall.EINTR) {
				s.n, s.err = syscall.Write(int(fd), s.b)
			}
		}
		return s
	}
	return nil
}

// TryWrite implements tryWriter. TryWrite avoids RawConn.Write, which would wait for other writers
// and fail on an expired deadline.
func (s *socket) TryWrite(b []byte) (n int, err error) {
	s.b = b
	s.n = 0
	s.err = nil
	closed := s.raw.Control(s.write)
	s.b = nil
	if errors.Is(s.err, syscall.EAGAIN) {
		s.err = nil
	}
	return max(s.n, 0), errors.Join(closed, s.err)
}

// setTTL sets both the IPv4 and the IPv6 option, because an IPv6 socket may be dual-stack. An
// option that does not apply fails harmlessly.
func setTTL(fd uintptr, ttl int) {
	syscall.SetsockoptInt(int(fd), syscall.IPPROTO_IP, syscall.IP_TTL, ttl)
	syscall.SetsockoptInt(int(fd), syscall.IPPROTO_IPV6, syscall.IPV6_UNICAST_HOPS, ttl)
}
