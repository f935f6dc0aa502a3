package udp

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"syscall"

	"github.com/coordd/coordd/pkg/transport"
	"github.com/coordd/coordd/pkg/transport/udp/seal"
)

// socketBuffer is the requested socket buffer size, which absorbs bursts while the process is busy.
// The kernel may grant less.
const socketBuffer = 4 << 20

// Socket is the subset of *net.UDPConn that the transport uses.
type Socket interface {
	// ReadFromUDPAddrPort receives one datagram.
	ReadFromUDPAddrPort(b []byte) (n int, from netip.AddrPort, err error)
	// WriteToUDPAddrPort sends one datagram.
	WriteToUDPAddrPort(b []byte, to netip.AddrPort) (int, error)
	// LocalAddr returns the bound address.
	LocalAddr() net.Addr
	// Close closes the socket and unblocks pending reads.
	Close() error
}

// local returns the socket's bind address. Peers send datagrams to the port that they dial, so the
// default is the listener's address.
func (t *Transport) local(listener netip.AddrPort) netip.AddrPort {
	if t.cfg.Local == "" {
		return listener
	}
	configured := netip.MustParseAddrPort(t.cfg.Local) // validated by withDefaults
	switch {
	case configured.Port() != 0:
		return configured
	case configured.Addr().IsUnspecified():
		return listener
	}
	return netip.AddrPortFrom(configured.Addr(), listener.Port())
}

// anyPort reports whether address requests an ephemeral port.
func anyPort(address string) bool {
	_, port, err := net.SplitHostPort(address)
	return err == nil && (port == "" || port == "0")
}

// openSocket binds the socket.
func (t *Transport) openSocket(local netip.AddrPort) (socket Socket, err error) {
	if t.cfg.Socket != nil {
		socket, err = t.cfg.Socket(local)
	} else {
		socket, err = t.listen(local)
	}
	if err != nil {
		return nil, fmt.Errorf("udp: failed to listen for peer datagrams: %w", err)
	}
	return socket, nil
}

// listen opens a socket with the configured options.
func (t *Transport) listen(local netip.AddrPort) (*net.UDPConn, error) {
	lc := net.ListenConfig{Control: func(_, _ string, raw syscall.RawConn) error {
		var err error
		if e := raw.Control(func(fd uintptr) { err = setOptions(fd, t.cfg.TCP.IPTTL, !t.cfg.Fragment) }); e != nil {
			return e
		}
		return err
	}}
	conn, err := lc.ListenPacket(t.closedCtx, "udp", local.String())
	if err != nil {
		return nil, err
	}
	socket := conn.(*net.UDPConn)
	socket.SetReadBuffer(socketBuffer) // best effort
	socket.SetWriteBuffer(socketBuffer)
	return socket, nil
}

// read receives datagrams until the socket is closed.
func (t *Transport) read(socket Socket) {
	buffer := make([]byte, 1<<16)
	for {
		n, from, err := socket.ReadFromUDPAddrPort(buffer)
		if errors.Is(err, net.ErrClosed) || t.closedCtx.Err() != nil {
			return
		}
		if err != nil { // ICMP error for an earlier datagram, such as port unreachable
			continue
		}
		id, ok := seal.IDOf(buffer[:n])
		if !ok {
			t.reject(transport.RejectDatagram)
			continue
		}
		if w := (*t.sessionsByID.Load())[id]; w != nil {
			w.receive(buffer[:n], from)
		} else {
			t.reject(transport.RejectSession)
		}
	}
}

// reject counts a dropped datagram. The transport neither responds nor logs, because any host can
// send an unlimited number of datagrams.
func (t *Transport) reject(kind transport.Rejection) { t.cfg.TCP.Observer.PeerRejected(kind) }
