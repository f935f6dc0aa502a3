package udp

import (
	"net"
	"net/netip"

	"github.com/coordd/coordd/pkg/transport"
	"github.com/coordd/coordd/pkg/transport/tcp"
)

// sideChannel implements tcp.Beside by negotiating a UDP session on a control connection. Each pair
// of members has two control connections. The connection dialed by the member with the lower ID
// negotiates a single session for both directions.
type sideChannel struct{ t *Transport }

var _ tcp.Beside = sideChannel{}

// Name implements tcp.Beside.
func (sideChannel) Name() string { return Name }

// Offer implements tcp.Beside.
func (b sideChannel) Offer(peer transport.Identity, remote net.Addr) ([]byte, tcp.Way) {
	t := b.t
	t.mu.Lock() // blocks until Start has opened the socket
	defer t.mu.Unlock()
	address, ok := remote.(*net.TCPAddr)
	self := t.handler.Identity()
	if !ok || self.Member >= peer.Member || t.socket == nil {
		return nil, nil
	}
	private, mine, err := newKeyShare(self, t.port)
	if err != nil {
		return nil, nil
	}
	w := newSession(t, peer)
	w.private = private
	w.local = mine
	w.remote = unmapped(address.AddrPort())
	return mine.append(nil), w
}

// Agreed implements tcp.Way.
func (w *session) Agreed(response []byte) error {
	theirs, err := parseKeyShare(response)
	if err == nil {
		err = theirs.verify(w.peer)
	}
	if err != nil {
		return err
	}
	ours, others, err := secrets(w.private, &w.local, &theirs, &theirs)
	if err != nil {
		return err
	}
	if theirs.port != 0 {
		w.remote = netip.AddrPortFrom(w.remote.Addr(), theirs.port)
	}
	w.start(&theirs, ours, others)
	return nil
}

// Accept implements tcp.Beside.
func (b sideChannel) Accept(caller transport.Identity, offer []byte) ([]byte, tcp.Way, error) {
	t := b.t
	theirs, err := parseKeyShare(offer)
	if err == nil {
		err = theirs.verify(caller)
	}
	if err != nil {
		return nil, nil, err
	}
	t.mu.Lock()
	self := t.handler.Identity()
	port := t.port
	ready := t.socket != nil
	t.mu.Unlock()
	if !ready {
		return nil, nil, nil
	}
	private, mine, err := newKeyShare(self, port)
	if err != nil {
		return nil, nil, err
	}
	others, ours, err := secrets(private, &theirs, &mine, &theirs)
	if err != nil {
		return nil, nil, err
	}
	w := newSession(t, caller)
	w.local = mine // the connecting peer's first datagram reveals its address
	w.start(&theirs, ours, others)
	return mine.append(nil), w, nil
}

// unmapped converts an IPv4-mapped IPv6 address to IPv4.
func unmapped(a netip.AddrPort) netip.AddrPort { return netip.AddrPortFrom(a.Addr().Unmap(), a.Port()) }
