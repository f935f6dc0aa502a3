package udp

import (
	"encoding/binary"
	"time"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport"
	"github.com/coordd/coordd/pkg/transport/internal/exchange"
	"github.com/coordd/coordd/pkg/transport/udp/flow"
)

// An append that is too large for datagrams is sent over TCP. Later appends must not overtake it,
// because a follower rejects an append that leaves a gap in its log. Later appends therefore also
// use TCP until the peer acknowledges the large append with a datagram (largeAckBytes long). If the
// append or the acknowledgment is lost, the barrier expires after barrierTimeout.

const (
	barrierTimeout = 20 * time.Millisecond
	// largeAckKind is the first byte of a large append acknowledgment. Raft messages start with
	// their layout version instead.
	largeAckKind  = 0xff
	largeAckBytes = 9
)

// orderBarrier tracks a session's large appends, which are sent over TCP.
type orderBarrier struct {
	since   time.Duration // send time of the last large append; 0 if no large append is in flight
	sent    uint64
	arrived uint64 // number of large appends acknowledged by the peer
}

// isLarge reports whether an append must be sent over TCP. The sender and the receiver must compute
// the same result.
func isLarge(m *raft.Message) bool { return encodedBytes(m) > flow.MaxMessage }

// raise records that a large append was sent.
func (f *orderBarrier) raise(now time.Duration) {
	f.sent++
	f.since = max(now, 1)
}

// up reports whether appends must follow a large append over TCP.
func (f *orderBarrier) up(now time.Duration) bool {
	if f.since > 0 && now-f.since >= barrierTimeout {
		f.since = 0
		f.sent = f.arrived
	}
	return f.since > 0
}

// lower records the number of large appends that the peer has acknowledged.
func (f *orderBarrier) lower(arrived uint64) {
	f.arrived = arrived
	if arrived >= f.sent {
		f.since = 0
	}
}

// largeAckHandler wraps the TCP transport's handler to acknowledge large appends.
type largeAckHandler struct {
	transport.Handler
	t *Transport
}

// SetConnected implements transport.ConnectionHandler. Datagrams cannot reveal that a peer has
// crashed, but its TCP control connection does.
func (h largeAckHandler) SetConnected(peer raft.MemberID, connected bool) {
	if inner, ok := h.Handler.(transport.ConnectionHandler); ok {
		inner.SetConnected(peer, connected)
	}
}

// Accepted forwards the report of an accepted handshake.
func (h largeAckHandler) Accepted(by raft.MemberID) { exchange.ReportAccepted(h.Handler, by) }

// Receive implements transport.Handler.
func (h largeAckHandler) Receive(m raft.Message) {
	large := isLarge(&m) // check first: Receive takes ownership of m
	h.Handler.Receive(m)
	if w := (*h.t.sessionsByPeer.Load())[m.From]; w != nil && large {
		w.sendLargeAck()
	}
}

// sendLargeAck sends the peer the number of large appends received from it.
func (w *session) sendLargeAck() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.large++
	if w.flow.Room(flow.Control) {
		w.flow.Push(flow.Control, binary.LittleEndian.AppendUint64(append(w.flow.Buffer(), largeAckKind), w.large))
		w.signal.Notify()
	}
}

// handleLargeAck reports whether body is a large append acknowledgment and, if so, processes it.
func (w *session) handleLargeAck(body []byte) bool {
	if len(body) != largeAckBytes || body[0] != largeAckKind {
		return false
	}
	w.barrierMu.Lock()
	defer w.barrierMu.Unlock()
	w.barrier.lower(binary.LittleEndian.Uint64(body[1:]))
	return true
}
