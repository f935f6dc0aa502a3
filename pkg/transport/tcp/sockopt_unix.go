//go:build unix

package tcp

import (
	"errors"
	"net"
	"syscall"
)

// socket is a socket of the system's, which Go has made one that does not block. One goroutine at a time uses it.
type socket struct {
	raw   syscall.RawConn
	write func(fd uintptr) // made once: it takes b, and leaves n and err

	b   []byte
	n   int
	err error
}

// tryWriterOf returns how to write to a connection without waiting; nil: that can't be done.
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

// TryWrite implements tryWriter. RawConn.Write would wait for another writer, and heed a deadline that is over.
func (s *socket) TryWrite(b []byte) (n int, err error) {
	s.b, s.n, s.err = b, 0, nil
	closed := s.raw.Control(s.write)
	s.b = nil
	if errors.Is(s.err, syscall.EAGAIN) {
		s.err = nil
	}
	return max(s.n, 0), errors.Join(closed, s.err)
}

// setTTL sets both options, because a socket of IPv6 may speak IPv4 too; the one that does not fit fails.
func setTTL(fd uintptr, ttl int) {
	syscall.SetsockoptInt(int(fd), syscall.IPPROTO_IP, syscall.IP_TTL, ttl)
	syscall.SetsockoptInt(int(fd), syscall.IPPROTO_IPV6, syscall.IPV6_UNICAST_HOPS, ttl)
}
