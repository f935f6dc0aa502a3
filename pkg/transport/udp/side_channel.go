package udp

import (
	"net"
	"net/netip"

	"github.com/coordd/coordd/pkg/transport"
	"github.com/coordd/coordd/pkg/transport/tcp"
)

// beside is what the TCP transport sees of this one: it agrees on a session for each control connection. Of the two
// connections between two members the one that the lower ID dialled has it, and the session is for both directions.
type beside struct{ t *Transport }

var _ tcp.Beside = beside{}

// Name implements tcp.Beside.
func (beside) Name() string { return Name }

// Offer implements tcp.Beside.
func (b beside) Offer(peer transport.Identity, remote net.Addr) ([]byte, tcp.Way) {
	t := b.t
	t.mu.Lock() // until Start has opened the socket
	defer t.mu.Unlock()
	address, ok := remote.(*net.TCPAddr)
	self := t.handler.Identity()
	if !ok || self.Member >= peer.Member || t.socket == nil {
		return nil, nil
	}
	private, mine, err := newTerms(self, t.port)
	if err != nil {
		return nil, nil
	}
	w := newWay(t, peer)
	w.private, w.mine, w.remote = private, mine, unmapped(address.AddrPort())
	return mine.append(nil), w
}

// Agreed implements tcp.Way.
func (w *way) Agreed(answer []byte) error {
	theirs, err := termsOf(answer)
	if err == nil {
		err = theirs.from(w.peer)
	}
	if err != nil {
		return err
	}
	ours, others, err := secrets(w.private, &w.mine, &theirs, &theirs)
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
func (b beside) Accept(caller transport.Identity, offer []byte) ([]byte, tcp.Way, error) {
	t := b.t
	theirs, err := termsOf(offer)
	if err == nil {
		err = theirs.from(caller)
	}
	if err != nil {
		return nil, nil, err
	}
	t.mu.Lock()
	self, port, ready := t.handler.Identity(), t.port, t.socket != nil
	t.mu.Unlock()
	if !ready {
		return nil, nil, nil
	}
	private, mine, err := newTerms(self, port)
	if err != nil {
		return nil, nil, err
	}
	others, ours, err := secrets(private, &theirs, &mine, &theirs)
	if err != nil {
		return nil, nil, err
	}
	w := newWay(t, caller)
	w.mine = mine // where the caller is, its first datagram tells
	w.start(&theirs, ours, others)
	return mine.append(nil), w, nil
}

// unmapped returns an address of IPv4 as such.
func unmapped(a netip.AddrPort) netip.AddrPort { return netip.AddrPortFrom(a.Addr().Unmap(), a.Port()) }
