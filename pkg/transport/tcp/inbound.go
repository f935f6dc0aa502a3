package tcp

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"time"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport"
	"github.com/coordd/coordd/pkg/transport/internal/queue"
	"github.com/coordd/coordd/pkg/transport/wire"
)

// inboundKey identifies an incoming connection. The transport keeps one connection per key.
type inboundKey struct {
	member raft.MemberID
	class  transport.Class
}

// inbound is an admitted incoming connection.
type inbound struct {
	t           *Transport
	conn        net.Conn
	caller      transport.Identity
	class       transport.Class
	slot        uint64 // slot of the connecting peer's latest mark (durable log position)
	pong        []byte
	sideChannel Way // nil unless negotiated on this connection
	// replies queues encoded frames for the connecting peer. Only connections of class Messages use
	// it.
	replies *queue.Queue[[]byte]
	ended   chan struct{} // closed when the read loop exits
}

// end closes the connection, which makes its goroutines exit.
func (in *inbound) end() { closeNow(in.conn) }

// acceptAll accepts connections until the listener is closed.
func (t *Transport) acceptAll(listener net.Listener) {
	backoff := 5 * time.Millisecond
	for {
		conn, err := listener.Accept()
		if err != nil {
			if t.closingCtx.Err() != nil || errors.Is(err, net.ErrClosed) {
				return
			}
			// The usual cause is file descriptor exhaustion, which is transient.
			if t.logDedup.changed("accept", err.Error()) {
				t.cfg.Logger.Error("failed to accept peer connection; retrying", "error", err)
			}
			select {
			case <-time.After(backoff):
			case <-t.closingCtx.Done():
				return
			}
			backoff = min(2*backoff, time.Second)
			continue
		}
		backoff = 5 * time.Millisecond
		entry := t.pending.add(conn)
		t.running.Go(func() { t.serveConn(conn, entry) })
	}
}

// serveConn performs the handshake and, if the connecting peer is admitted, reads frames until the
// connection closes.
func (t *Transport) serveConn(conn net.Conn, entry *pendingEntry) {
	defer closeNow(conn)
	defer context.AfterFunc(t.closedCtx, func() { closeNow(conn) })()
	tune(conn, &t.cfg)
	conn.SetDeadline(time.Now().Add(t.cfg.HandshakeTimeout))
	in, version := t.admit(conn, entry)
	evicted := !t.pending.remove(entry)
	if in == nil {
		return
	}
	if stream, ok := in.conn.(Stream); ok {
		defer stream.Finish()
	}
	if evicted {
		return
	}
	if !t.register(in) {
		// Do not send a rejection. The handler has seen the connecting peer's newer configuration
		// index, so a later attempt may be admitted.
		if t.closingCtx.Err() == nil {
			t.recordRejection(callerLogKey(originOf(conn), 0, transport.RejectMember),
				&transport.Refusal{Kind: transport.RejectMember, Text: fmt.Sprintf(
					"member %s (%s) reports a newer configuration, but its identity does not match the local configuration",
					in.caller.Member, in.caller.Name)})
		}
		return
	}
	t.reportConnection(in)
	defer t.reportConnection(in)
	defer t.unregister(in)
	if !in.accept(version) {
		return
	}
	if in.class == transport.Messages {
		in.replies = newReplies()
		in.ended = make(chan struct{})
		defer close(in.ended)
		t.running.Go(in.writeReplies)
	}
	if in.class == transport.Control {
		// The peer is up, so skip the redial backoff.
		if r := (*t.routes.Load())[in.caller.Member]; r != nil {
			for _, l := range r.links {
				l.redial.Notify()
			}
		}
	}
	defer in.closeSideChannel()
	in.read()
}

// admit reads and validates the hello, and returns nil if the connecting peer is not admitted.
func (t *Transport) admit(conn net.Conn, entry *pendingEntry) (in *inbound, version uint16) {
	remote, origin := remoteHost(conn), originOf(conn)
	conn, err := t.unwrap(conn)
	stream, carried := conn.(Stream)
	defer func() {
		if carried && in == nil {
			stream.Finish()
		}
	}()
	var frame wire.Frame
	if err == nil {
		// Read without buffering, so that memory use for an unidentified peer is limited to one
		// small frame.
		frame, err = wire.NewReader(conn, wire.HandshakeLimit).Next()
	}
	if err == nil && frame.Kind == wire.KindAnnounce {
		t.handleAnnounce(conn, frame, entry)
		return nil, 0
	}
	if err == nil && frame.Kind != wire.KindHello {
		err = fmt.Errorf("%w: unexpected kind %d in first frame", wire.ErrMalformed, frame.Kind)
	}
	var hello wire.Hello
	if err == nil {
		hello, err = wire.DecodeHello(frame.Body)
	}
	var rejection *transport.Refusal
	switch {
	case err == nil:
	case errors.As(err, &rejection):
		t.recordRejection(callerLogKey(origin, 0, rejection.Kind), rejection)
		return nil, 0
	case errors.Is(err, wire.ErrVersion):
		t.rejectCaller(conn, hello.Self.Member, &transport.Refusal{Kind: transport.RejectProtocol, Text: err.Error()})
		return nil, 0
	case wire.Broken(err):
		t.recordRejection(callerLogKey(origin, 0, transport.RejectFrame), rejectionOf(err, remote))
		return nil, 0
	case errors.Is(err, os.ErrDeadlineExceeded):
		t.recordRejection(callerLogKey(origin, 0, transport.RejectTimeout), &transport.Refusal{Kind: transport.RejectTimeout,
			Text: fmt.Sprintf("%s did not complete the handshake within %s", remote, t.cfg.HandshakeTimeout)})
		return nil, 0
	default: // the connecting peer disconnected, as port scanners and health checks do
		t.cfg.Logger.Trace("caller disconnected before the handshake", "address", remote, "error", err)
		return nil, 0
	}
	ours := t.identity()
	hello.Self.Address = hello.Address
	r := t.verifyIdentity(conn, hello.Self)
	if r == nil {
		r = transport.Admit(ours, hello.Self, hello.Expected, transport.Looked(t.list(), hello.Self.Member, t.reachableAt))
	}
	if r == nil {
		r = t.rejectDuplicate(hello.Self, remote)
	}
	if r != nil {
		t.rejectCaller(conn, hello.Self.Member, r)
		if hello.Expected == ours.Member {
			t.handler.TurnedAway(hello.Self, r)
		}
		return nil, 0
	}
	if t.cfg.Carrier != nil && !carried {
		// The connecting peer was only probing for a transport mismatch (see open), and will
		// redial.
		return nil, 0
	}
	version, _ = wire.Choose(hello.MinVersion, hello.MaxVersion)
	t.logDedup.forget(callerLogKey(origin, hello.Self.Member, ""))
	in = &inbound{t: t, conn: conn, caller: hello.Self, class: hello.Class, slot: hello.Self.MarkSlot}
	// Call Seen before responding, so that this node checks its log against the witnessed mark
	// before the connecting peer starts relying on this node.
	t.handler.Seen(hello.Self, hello.Witnessed.Of(ours.Incarnation))
	return in, version
}

// rejectCaller counts and logs a rejection and sends it to the connecting peer.
func (t *Transport) rejectCaller(conn net.Conn, member raft.MemberID, r *transport.Refusal) {
	known := raft.MemberID(0) // IDs claimed by unknown peers must not flood the log
	for _, p := range t.list() {
		if p.ID == member {
			known = member
		}
	}
	t.recordRejection(callerLogKey(originOf(conn), known, r.Kind), r)
	conn.Write(rejectionFrame(r))
}

// rejectionFrame encodes a rejection for the connecting peer.
func rejectionFrame(r *transport.Refusal) []byte {
	return wire.AppendRefuse(nil, &wire.Refuse{
		MinVersion: wire.MinVersion,
		MaxVersion: wire.MaxVersion,
		Kind:       r.Kind,
		Text:       r.Text,
	})
}

// accept sends the Accept response to the hello.
func (in *inbound) accept(version uint16) bool {
	response := wire.AppendAccept(nil, &wire.Accept{Version: version, Self: in.t.identity(),
		Witnessed: in.t.handler.Witness(in.caller.Member)})
	if _, err := in.conn.Write(response); err != nil {
		return false
	}
	in.conn.SetDeadline(time.Time{})
	return true
}

// register installs the connection for its connecting peer and class, and closes the previous
// connection.
func (t *Transport) register(in *inbound) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closingCtx.Err() != nil || !t.admits(in.caller) { // the peer list may have changed since admit
		return false
	}
	key := inboundKey{in.caller.Member, in.class}
	if old := t.inbound[key]; old != nil {
		old.end()
	}
	t.inbound[key] = in
	return true
}

// unregister removes the connection, unless it was already replaced.
func (t *Transport) unregister(in *inbound) {
	t.mu.Lock()
	defer t.mu.Unlock()
	key := inboundKey{in.caller.Member, in.class}
	if t.inbound[key] == in {
		delete(t.inbound, key)
	}
}

// reportConnection notifies the handler after a control connection was registered or unregistered.
// It reports the peer's current state, because a new connection may have replaced this one.
func (t *Transport) reportConnection(in *inbound) {
	h, ok := t.handler.(transport.ConnectionHandler)
	if !ok || in.class != transport.Control || t.closingCtx.Err() != nil {
		return
	}
	t.reporting.Lock()
	defer t.reporting.Unlock()
	h.SetConnected(in.caller.Member, t.hasIncoming(in.caller.Member))
}

// hasIncoming reports whether a peer's control connection is registered.
func (t *Transport) hasIncoming(id raft.MemberID) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.inbound[inboundKey{id, transport.Control}] != nil
}

// read handles incoming frames until the connection closes.
func (in *inbound) read() {
	t := in.t
	label := in.caller.Label()
	begin := time.Now()
	timed := &idleTimeoutConn{conn: in.conn, timeout: t.cfg.IdleTimeout}
	reader := wire.NewReader(bufio.NewReaderSize(timed, t.cfg.BlockSize), t.cfg.frameLimit(in.class))
	for {
		frame, err := reader.Next()
		if err == nil {
			t.cfg.Observer.PeerReceived(label, t.cfg.label(), frame.Bytes())
			err = in.handleFrame(frame)
		}
		if err == nil {
			continue
		}
		var r *transport.Refusal
		if !errors.As(err, &r) && wire.Broken(err) {
			r = rejectionOf(err, label)
		}
		if r == nil {
			t.cfg.Logger.Debug("incoming peer connection closed",
				"peer", label, "class", in.class.String(), "error", closedBy(err))
			return
		}
		key := "stream " + in.caller.Member.String()
		if time.Since(begin) >= time.Minute {
			t.logDedup.forget(key) // the connection was healthy for a while, so this is a new fault
		}
		t.recordRejection(key+" "+string(r.Kind), r)
		return
	}
}

func (in *inbound) handleFrame(frame wire.Frame) error {
	switch messages := in.class == transport.Messages; {
	case messages && frame.Kind == wire.KindRequest:
		return in.request(frame)
	case messages && frame.Kind == wire.KindNotify:
		return in.notify(frame)
	case !messages && frame.Kind == wire.KindMessage:
		m, err := frame.Message()
		if err != nil {
			return err
		}
		if m.From != in.caller.Member || m.To != in.t.self {
			return &transport.Refusal{Kind: transport.RejectMember, Text: fmt.Sprintf(
				"member %s sent a message with sender %s and recipient %s on its connection to %s",
				in.caller.Member, m.From, m.To, in.t.self)}
		}
		m.Incarnation = in.caller.Incarnation
		in.t.handler.Receive(m)
		return nil
	case frame.Kind == wire.KindOffer && in.class == transport.Control:
		return in.handleOffer(frame.Body)
	case frame.Kind == wire.KindPing:
		ping, err := wire.DecodePing(frame.Body)
		if err != nil {
			return err
		}
		if err := in.handlePing(ping.Stamp); err != nil {
			return fmt.Errorf("failed to send pong: %w", err)
		}
		if ping.Slot > in.slot {
			in.slot = ping.Slot
			updated := in.caller
			updated.MarkSlot = ping.Slot
			updated.Mark = ping.Mark
			in.t.handler.Seen(updated, transport.Witnessed{})
		}
		return nil
	}
	return fmt.Errorf("%w: unexpected frame kind %d on %s connection", wire.ErrMalformed, frame.Kind, in.class)
}

// handlePing sends a pong immediately or, on a connection that carries replies, through the reply
// queue.
func (in *inbound) handlePing(stamp uint64) error {
	if in.replies != nil {
		in.reply(wire.AppendPong(nil, stamp))
		return nil
	}
	in.pong = wire.AppendPong(in.pong[:0], stamp)
	in.conn.SetWriteDeadline(time.Now().Add(in.t.cfg.RequestTimeout))
	_, err := in.conn.Write(in.pong)
	return err
}

// remoteHost returns the remote address without the port.
func remoteHost(conn net.Conn) string {
	address := conn.RemoteAddr().String()
	if host, _, err := net.SplitHostPort(address); err == nil {
		return host
	}
	return address
}
