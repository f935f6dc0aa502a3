package udp

import (
	"encoding/binary"
	"time"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport"
	"github.com/coordd/coordd/pkg/transport/udp/flow"
)

// An append that is too large for datagrams goes by TCP, and those behind it must not overtake it: a follower refuses what
// does not follow its log. So they go by TCP too until the peer says that the large one is there, which it does with a
// datagram of largeAckBytes. When it does not, because something was dropped, barrierTimeout is the end of it.

const (
	barrierTimeout = 20 * time.Millisecond
	// largeAckKind is the first byte of that datagram; Raft messages begin with their version.
	largeAckKind  = 0xff
	largeAckBytes = 9
)

// orderBarrier counts the large appends of a session that went by TCP.
type orderBarrier struct {
	since   time.Duration // when the last one was given to TCP; 0: none is under way
	sent    uint64
	arrived uint64 // as the peer says
}

// isLarge reports whether an append has to go by TCP. Both sides have to find the same.
func isLarge(m *raft.Message) bool { return encodedBytes(m) > flow.MaxMessage }

// raise takes note of a large append.
func (f *orderBarrier) raise(now time.Duration) {
	f.sent++
	f.since = max(now, 1)
}

// up reports whether appends have to follow a large one.
func (f *orderBarrier) up(now time.Duration) bool {
	if f.since > 0 && now-f.since >= barrierTimeout {
		f.since, f.sent = 0, f.arrived
	}
	return f.since > 0
}

// lower takes the peer's word for what arrived.
func (f *orderBarrier) lower(arrived uint64) {
	if f.arrived = arrived; arrived >= f.sent {
		f.since = 0
	}
}

// tap is the handler that the TCP transport is given.
type tap struct {
	transport.Handler
	t *Transport
}

// Receive implements transport.Handler.
func (h tap) Receive(m raft.Message) {
	large := isLarge(&m) // the handler owns it afterwards
	h.Handler.Receive(m)
	if w := (*h.t.sessionsByPeer.Load())[m.From]; w != nil && large {
		w.sendLargeAck()
	}
}

// sendLargeAck tells the peer how many of its large appends have come.
func (w *session) sendLargeAck() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.large++
	if w.flow.Room(flow.Control) {
		w.flow.Push(flow.Control, binary.LittleEndian.AppendUint64(append(w.flow.Buffer(), largeAckKind), w.large))
		w.signal.Notify()
	}
}

// handleLargeAck takes such a note; false: it is something else.
func (w *session) handleLargeAck(body []byte) bool {
	if len(body) != largeAckBytes || body[0] != largeAckKind {
		return false
	}
	w.barrierMu.Lock()
	defer w.barrierMu.Unlock()
	w.barrier.lower(binary.LittleEndian.Uint64(body[1:]))
	return true
}
