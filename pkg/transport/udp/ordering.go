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
// datagram of noteBytes. When it does not, because something was dropped, fencePause is the end of it.

const (
	fencePause = 20 * time.Millisecond
	// noteKind begins a note; messages of cores begin with the version of their layout.
	noteKind  = 0xff
	noteBytes = 9
)

// fence counts the large appends of a session that went by TCP.
type fence struct {
	since   time.Duration // when the last one was given to TCP; 0: none is under way
	given   uint64
	arrived uint64 // as the peer says
}

// isLarge reports whether an append has to go by TCP. Both sides have to find the same.
func isLarge(m *raft.Message) bool { return encodedBytes(m) > flow.MaxMessage }

// raise takes note of a large append.
func (f *fence) raise(now time.Duration) {
	f.given++
	f.since = max(now, 1)
}

// up reports whether appends have to follow a large one.
func (f *fence) up(now time.Duration) bool {
	if f.since > 0 && now-f.since >= fencePause {
		f.since, f.given = 0, f.arrived
	}
	return f.since > 0
}

// lower takes the peer's word for what arrived.
func (f *fence) lower(arrived uint64) {
	if f.arrived = arrived; arrived >= f.given {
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
	if w := (*h.t.ways.Load())[m.From]; w != nil && large {
		w.note()
	}
}

// note tells the peer how many of its large appends have come.
func (w *way) note() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.large++
	if w.flow.Room(flow.Control) {
		w.flow.Push(flow.Control, binary.LittleEndian.AppendUint64(append(w.flow.Buffer(), noteKind), w.large))
		w.poked.Ring()
	}
}

// noted takes such a note; false: it is something else.
func (w *way) noted(body []byte) bool {
	if len(body) != noteBytes || body[0] != noteKind {
		return false
	}
	w.fenceMu.Lock()
	defer w.fenceMu.Unlock()
	w.fence.lower(binary.LittleEndian.Uint64(body[1:]))
	return true
}
