package tcp

import (
	"fmt"
	"net"
	"time"

	"github.com/coordd/coordd/pkg/transport"
	"github.com/coordd/coordd/pkg/transport/wire"
)

// Beside negotiates a side channel with each peer in addition to the TCP connections, as the UDP
// transport does. Both nodes must use a Beside with the same name. The negotiation is a single
// exchange on the control connection, and the side channel is closed together with that connection.
// Methods must return quickly.
type Beside interface {
	// Name returns the transport's name for handshakes.
	Name() string
	// Offer is called for each outgoing control connection with the peer's identity and address.
	// The returned offer is sent to the peer, unless the returned Way is nil.
	Offer(peer transport.Identity, remote net.Addr) (offer []byte, channel Way)
	// Accept handles a connecting peer's offer. Return a nil Way to decline the offer.
	Accept(caller transport.Identity, offer []byte) (response []byte, channel Way, err error)
}

// Way is a side channel to a peer.
type Way interface {
	// Agreed is called with the peer's response to an offer.
	Agreed(response []byte) error
	// End is called after the control connection has closed.
	End()
}

// name returns the transport's name for handshakes.
func (t *Transport) name() string {
	if t.cfg.Beside != nil {
		return t.cfg.Beside.Name()
	}
	return t.cfg.label()
}

// identity returns the handler's identity with the transport name and process ID filled in.
func (t *Transport) identity() transport.Identity {
	id := t.handler.Identity()
	id.Transport = t.name()
	id.Process = t.process
	return id
}

// offer proposes a side channel to the peer, if supported, and returns a function that closes the
// channel.
func (s *session) offer() (end func(), err error) {
	b := s.link.route.t.cfg.Beside
	if b == nil || s.link.class != transport.Control || s.version < wire.NamedVersion {
		return func() {}, nil
	}
	offer, channel := b.Offer(s.peer, s.conn.RemoteAddr())
	if channel == nil {
		return func() {}, nil
	}
	s.sideChannel.Store(&channel)
	return channel.End, s.write(wire.AppendOffer(nil, wire.KindOffer, offer))
}

// handleOfferReply handles the response to an offer.
func (s *session) handleOfferReply(response []byte) error {
	channel := s.sideChannel.Swap(nil)
	if channel == nil {
		return fmt.Errorf("%w: side channel response without an offer", wire.ErrMalformed)
	}
	if err := (*channel).Agreed(response); err != nil {
		return fmt.Errorf("%w: %w", wire.ErrMalformed, err)
	}
	return nil
}

// handleOffer handles a connecting peer's offer. A connection can have only one side channel.
func (in *inbound) handleOffer(offer []byte) error {
	b := in.t.cfg.Beside
	if b == nil || in.sideChannel != nil {
		return fmt.Errorf("%w: unexpected side channel offer", wire.ErrMalformed)
	}
	response, channel, err := b.Accept(in.caller, offer)
	if err != nil {
		return fmt.Errorf("%w: %w", wire.ErrMalformed, err)
	}
	if channel == nil {
		return nil
	}
	in.sideChannel = channel
	in.conn.SetWriteDeadline(time.Now().Add(in.t.cfg.RequestTimeout))
	_, err = in.conn.Write(wire.AppendOffer(nil, wire.KindAgree, response))
	return err
}

// closeSideChannel closes the side channel of this connection, if any.
func (in *inbound) closeSideChannel() {
	if in.sideChannel != nil {
		in.sideChannel.End()
	}
}
