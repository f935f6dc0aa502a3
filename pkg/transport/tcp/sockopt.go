package tcp

import (
	"net"
	"syscall"
	"time"
)

// tune applies the configured socket options to the underlying TCP connection, if any. Errors are
// ignored, because the connection still works without an unsupported option.
func tune(conn net.Conn, cfg *Config) {
	tcp, ok := underlyingConn(conn).(*net.TCPConn)
	if !ok {
		return
	}
	switch {
	case cfg.Linger < 0:
		tcp.SetLinger(0)
	case cfg.Linger > 0:
		tcp.SetLinger(int((cfg.Linger + time.Second - 1) / time.Second))
	}
	if cfg.IPTTL > 0 {
		if raw, err := tcp.SyscallConn(); err == nil {
			raw.Control(func(fd uintptr) { setTTL(fd, cfg.IPTTL) })
		}
	}
}

// controlTTL returns a Control function that sets the IP TTL before a socket sends its first
// packet.
func controlTTL(ttl int) func(network, address string, raw syscall.RawConn) error {
	if ttl == 0 {
		return nil
	}
	return func(_, _ string, raw syscall.RawConn) error {
		return raw.Control(func(fd uintptr) { setTTL(fd, ttl) })
	}
}

// underlyingConn returns the connection underlying a wrapper such as tls.Conn, or conn itself.
func underlyingConn(conn net.Conn) net.Conn {
	if wrapped, ok := conn.(interface{ NetConn() net.Conn }); ok {
		return wrapped.NetConn()
	}
	return conn
}

// closeNow closes a connection immediately. Closing a TLS connection normally sends close_notify,
// which blocks for seconds if the peer is not reading. Frames are self-delimiting, so the alert is
// unnecessary.
func closeNow(conn net.Conn) {
	if inner := underlyingConn(conn); inner != conn {
		inner.Close()
	}
	conn.Close()
}
