package udp

import (
	"sync/atomic"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport"
	"github.com/coordd/coordd/pkg/transport/udp/flow"
)

const (
	// Maximum encoding overhead per message and per entry.
	messageBytes = 128
	entryBytes   = 52
	// SmallAppend is the size threshold for Paths: an append is small if it has at most this many
	// bytes of entry data.
	SmallAppend = 8 << 10
)

// Paths counts outgoing Raft messages by kind and protocol.
type Paths struct {
	ControlUDP, ControlTCP           uint64
	SmallAppendsUDP, SmallAppendsTCP uint64
	LargeAppendsUDP, LargeAppendsTCP uint64
}

// paths holds the atomic counters behind Paths.
type paths struct{ counts [2][3]atomic.Uint64 }

// carriers and kinds are the labels for the indexes of paths.counts.
var (
	carriers = [2]string{"tcp", Name}
	kinds    = [3]string{transport.KindControl, transport.KindSmallAppend, transport.KindLargeAppend}
)

// count counts a message sent over TCP (carrier 0) or UDP (carrier 1).
func (t *Transport) count(carrier int, m *raft.Message) {
	kind := 0
	if transport.ClassOf(m.Type) == transport.Bulk {
		kind = 1
		if entriesBytes(m) > SmallAppend {
			kind = 2
		}
	}
	t.paths.counts[carrier][kind].Add(1)
	if t.pathObserver != nil {
		t.pathObserver.PeerMessage(carriers[carrier], kinds[kind])
	}
}

// Paths returns the message counts since the transport was created.
func (t *Transport) Paths() Paths {
	c := &t.paths.counts
	return Paths{
		ControlUDP:      c[1][0].Load(),
		ControlTCP:      c[0][0].Load(),
		SmallAppendsUDP: c[1][1].Load(),
		SmallAppendsTCP: c[0][1].Load(),
		LargeAppendsUDP: c[1][2].Load(),
		LargeAppendsTCP: c[0][2].Load(),
	}
}

// Send queues messages for their recipients. A message is sent over UDP if the path works and the
// message is small enough, and over TCP otherwise.
func (t *Transport) Send(ms []raft.Message) {
	byPeer := *t.sessionsByPeer.Load()
	var (
		rest  []raft.Message // messages for TCP; allocated only if some message is sent over UDP
		split bool
		w     *session
		to    raft.MemberID
		up    bool
	)
	for i := range ms {
		m := &ms[i]
		// Choose the path once for consecutive messages to a peer, to avoid reordering them.
		if m.To != to || i == 0 {
			to, w = m.To, byPeer[m.To]
			up = w != nil && w.up.Load()
		}
		if up && w.send(m) {
			if !split {
				rest, split = append(rest, ms[:i]...), true
			}
			continue
		}
		if m.Type != raft.MsgSnapshot {
			t.count(0, m)
		}
		if split {
			rest = append(rest, *m)
		}
	}
	if !split {
		rest = ms
	}
	if len(rest) > 0 {
		t.tcp.Send(rest)
	}
}

// entriesBytes returns the total size of a message's entry data.
func entriesBytes(m *raft.Message) (n int) {
	for i := range m.Entries {
		n += len(m.Entries[i].Data)
	}
	return n
}

// encodedBytes returns an upper bound on a message's encoded size.
func encodedBytes(m *raft.Message) int {
	return messageBytes + len(m.Entries)*entryBytes + entriesBytes(m)
}

// send queues a message for UDP, and returns false if the message must use TCP.
func (w *session) send(m *raft.Message) bool {
	size := encodedBytes(m)
	bulk := transport.ClassOf(m.Type) == transport.Bulk
	if m.Type == raft.MsgSnapshot || (!bulk && size > flow.Unit) || (bulk && w.needsTCP(size > flow.MaxMessage)) {
		return false
	}
	w.t.count(1, m)
	if !bulk {
		w.t.countDropped(w, w.control.Push(*m, 0))
		return true
	}
	if n := w.bulk.Push(*m, size); n > 0 {
		w.t.countDropped(w, n)
		if w.reported.CompareAndSwap(false, true) {
			w.t.unreachable.Add(w.peer.Member)
		}
	}
	return true
}

// needsTCP reports whether an append must use TCP, because it is large or follows a large append.
func (w *session) needsTCP(large bool) bool {
	w.barrierMu.Lock()
	defer w.barrierMu.Unlock()
	if large {
		w.barrier.raise(w.t.now())
	}
	return large || (w.barrier.since > 0 && w.barrier.up(w.t.now()))
}
