package tcp

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"syscall"
	"time"

	"github.com/coordd/coordd/internal/base/dialerr"
	"github.com/coordd/coordd/internal/raft/clusterprobe"
	"github.com/coordd/coordd/internal/raft/remedy"
	"github.com/coordd/coordd/pkg/transport"
	"github.com/coordd/coordd/pkg/transport/internal/exchange"
	"github.com/coordd/coordd/pkg/transport/wire"
)

// connect dials a peer and performs the handshake. Canceling ctx closes the connection, even after
// connect returns.
func (l *link) connect(ctx context.Context, peer transport.Peer) (*session, error) {
	t := l.route.t
	// Stop dialing once the transport is closing. Established connections may continue.
	dialling, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(t.closingCtx, cancel)()

	// Never fall back to plaintext for a peer that has used TLS. Otherwise an attacker could force
	// a downgrade by resetting connections.
	conn, err := t.open(dialling, peer.Address, t.resolvePeer, t.cfg.Plaintext && !l.route.authenticated.Load())
	var rejection *transport.Refusal
	switch {
	case errors.As(err, &rejection):
		return nil, t.recordRejection("refused "+peer.ID.String(), rejection)
	case err != nil:
		return nil, fmt.Errorf("dial %s: %w", peer.Address, err)
	}
	tune(conn, &t.cfg)
	l.secure.Store(tlsOf(conn) != nil)
	release := context.AfterFunc(ctx, func() { closeNow(conn) })
	abort := context.AfterFunc(t.closingCtx, func() { closeNow(conn) })
	s, err := l.handshake(conn, peer)
	if !abort() && err == nil {
		err = ErrClosed
	}
	if err != nil {
		release()
		closeNow(conn)
		return nil, err
	}
	s.release = release
	return s, nil
}

// responseTimeout limits each step of a handshake that this node began. A peer that is silent for
// IdleTimeout is considered dead, but a probe must also find a cluster that is too slow to be a peer.
func (t *Transport) responseTimeout(ctx context.Context) time.Duration {
	if clusterprobe.From(ctx) != nil {
		return t.cfg.HandshakeTimeout
	}
	return min(t.cfg.IdleTimeout, t.cfg.HandshakeTimeout)
}

// handshake sends the hello and validates the response.
func (l *link) handshake(conn net.Conn, peer transport.Peer) (*session, error) {
	t := l.route.t
	ours := t.identity()
	hello := wire.AppendHello(nil, &wire.Hello{
		MinVersion: wire.MinVersionOf(l.class), MaxVersion: wire.MaxVersion, Class: l.class, Expected: peer.ID,
		Self: ours, Address: t.advertised(), Witnessed: t.handler.Witness(peer.ID),
	})
	conn.SetDeadline(time.Now().Add(t.responseTimeout(t.closingCtx)))
	if _, err := conn.Write(hello); err != nil {
		return nil, fmt.Errorf("failed to send handshake to %s: %w", peer.Address, err)
	}
	frame, err := wire.NewReader(conn, wire.HandshakeLimit).Next()
	if err == nil {
		return l.checkHelloReply(conn, frame, ours, peer)
	}
	if wire.Broken(err) {
		t.recordRejection("refused "+peer.ID.String(), &transport.Refusal{Kind: transport.RejectFrame,
			Text: fmt.Sprintf("%s does not speak the peer protocol: %s", peer.Address, cmp.Or(foreignProtocolError(err), err))})
	}
	if isAlert(err) {
		return nil, l.rejectedBy(peer, &transport.Refusal{Kind: transport.RejectTLS, Text: describeAlert(err)})
	}
	return nil, fmt.Errorf("failed to read handshake response from %s: %w", peer.Address, err)
}

// checkHelloReply validates the response to a hello and creates the session.
func (l *link) checkHelloReply(
	conn net.Conn, frame wire.Frame, ours transport.Identity, peer transport.Peer,
) (*session, error) {
	t := l.route.t
	key := "refused " + peer.ID.String()
	switch frame.Kind {
	case wire.KindAccept:
		accept, err := wire.DecodeAccept(frame.Body)
		if err != nil {
			return nil, t.recordRejection(key, rejectionOf(err, peer.Address))
		}
		r := t.verifyIdentity(conn, accept.Self)
		if r == nil {
			peer.Answers = t.reachableAt(peer)
			r = transport.Confirm(ours, accept.Self, peer)
		}
		if r != nil {
			return nil, t.recordRejection(key, r)
		}
		l.route.recordHandshake(accept.Self, peer.Address)
		if tlsOf(conn) != nil {
			l.route.authenticated.Store(true)
		}
		exchange.ReportAccepted(t.handler, peer.ID)
		t.handler.Seen(accept.Self, accept.Witnessed.Of(ours.Incarnation))
		conn.SetDeadline(time.Time{})
		s := &session{link: l, conn: conn, peer: accept.Self, version: accept.Version, out: newWriter(conn, &t.cfg),
			tryWriter: tryWriterOf(conn)}
		if l.outbox != nil && t.cfg.ConnectionPerRequest {
			s.singleUse.begin()
		}
		return s, nil
	case wire.KindRefuse:
		rejected, err := wire.DecodeRefuse(frame.Body)
		if err != nil {
			return nil, t.recordRejection(key, rejectionOf(err, peer.Address))
		}
		return nil, l.rejectedBy(peer, &transport.Refusal{Kind: rejected.Kind, Text: rejected.Text})
	}
	return nil, t.recordRejection(key,
		rejectionOf(fmt.Errorf("%w: unexpected frame kind %d in response to a hello", wire.ErrMalformed, frame.Kind),
			peer.Address))
}

// rejectedBy logs a rejection by the peer and reports it to the handler. The rejection is counted
// in the peer's metrics, not in this node's.
func (l *link) rejectedBy(peer transport.Peer, r *transport.Refusal) error {
	t := l.route.t
	if t.logDedup.rejection("refused "+peer.ID.String(), string(r.Kind)+" "+r.Text, time.Now()) {
		t.cfg.Logger.Error("refused by peer",
			"peer", peer.Label(), "address", peer.Address, "kind", string(r.Kind), "reason", remedy.ForLibrary(r.Text))
	}
	t.handler.Refused(peer.ID, r)
	return r
}

// foreignProtocolError returns an error that identifies the kind of server at the dialed address,
// or nil if err does not indicate a foreign protocol.
func foreignProtocolError(err error) error {
	var foreign *wire.ForeignError
	if !errors.As(err, &foreign) {
		return nil
	}
	switch foreign.Protocol {
	case "HTTP":
		return errors.New("address belongs to an HTTP server, such as a node's HTTP client port; " +
			"use the member's tcp.Config.Listen address, and the same kind of node.Config.Transport on all members")
	case "NATS":
		return errors.New("address belongs to a NATS server, such as a node's NATS client port; " +
			"use the member's tcp.Config.Listen address")
	}
	return fmt.Errorf("address belongs to a %s server, not to a member", foreign.Protocol)
}

// rejectionOf converts a decoding error to a Refusal.
func rejectionOf(err error, address string) *transport.Refusal {
	kind := transport.RejectFrame
	if errors.Is(err, wire.ErrVersion) {
		kind = transport.RejectProtocol
	}
	return &transport.Refusal{Kind: kind, Text: fmt.Sprintf("%s: %s", address, err)}
}

// recordRejection counts a rejection by this node, and logs it unless it duplicates the last
// rejection logged under the same key.
func (t *Transport) recordRejection(key string, r *transport.Refusal) error {
	t.cfg.Observer.PeerRejected(r.Kind)
	dedupText := string(r.Kind)
	if r.Kind != transport.RejectFrame { // the error text for garbage input differs every time
		dedupText += " " + r.Text
	}
	if t.logDedup.rejection(key, dedupText, time.Now()) {
		t.cfg.Logger.Error("peer refused", "kind", string(r.Kind), "reason", remedy.ForLibrary(r.Text))
	}
	return r
}

// resolver returns the IP addresses of a host.
type resolver func(ctx context.Context, host string) ([]netip.Addr, error)

// resolvePeer resolves a peer's host, and uses its previous addresses while DNS fails or is slow.
// Name resolution has a separate deadline, so that slow DNS is not mistaken for a slow peer.
func (t *Transport) resolvePeer(ctx context.Context, host string) ([]netip.Addr, error) {
	ctx, cancel := context.WithTimeout(ctx, t.cfg.HandshakeTimeout)
	defer cancel()
	return t.hosts.ResolveOrCached(ctx, host, t.cfg.ConnectTimeout)
}

// dial resolves address and tries the resulting IP addresses in order.
func (t *Transport) dial(ctx context.Context, address string, resolve resolver) (_ net.Conn, err error) {
	if address == "" {
		return nil, errors.New("peer address is unknown")
	}
	if t.cfg.Dial != nil {
		ctx, cancel := context.WithTimeout(ctx, t.cfg.ConnectTimeout)
		defer cancel()
		defer exchange.PanicAsError("Config.Dial", &err)
		return t.cfg.Dial(ctx, "tcp", address)
	}
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	addrs, err := resolve(ctx, host)
	if err != nil {
		return nil, err
	}
	dialer := net.Dialer{Timeout: t.cfg.ConnectTimeout, Control: controlTTL(t.cfg.IPTTL)}
	return dialAny(addrs, func(addr netip.Addr) (net.Conn, error) {
		return dialer.DialContext(ctx, "tcp", net.JoinHostPort(addr.String(), port))
	})
}

// dialAny returns the first connection that succeeds. The error is a refused connection only if
// every usable address refused, because callers conclude from that error that no node is listening.
func dialAny(addrs []netip.Addr, dial func(netip.Addr) (net.Conn, error)) (net.Conn, error) {
	var failed, refused, unusable error
	for _, addr := range addrs {
		addr = addr.Unmap()
		conn, err := dial(addr)
		switch {
		case err == nil:
			return conn, nil
		case errors.Is(err, syscall.ECONNREFUSED):
			refused = err
		case dialerr.LacksIPv6(addr, err):
			unusable = err
		default:
			failed = err
		}
	}
	return nil, cmp.Or(failed, refused, unusable, errors.New("host has no IP address"))
}
