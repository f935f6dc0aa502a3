package tcp

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport"
)

// controlBytes is the size that a message without entries counts toward the queue limit.
const controlBytes = 96

// route is the outgoing path to one peer, with one link per class.
type route struct {
	t     *Transport
	peer  atomic.Pointer[transport.Peer]
	end   context.CancelFunc
	links [transport.NumClasses]*link

	roundTrip     atomic.Int64 // nanoseconds; 0 until measured
	dropped       atomic.Uint64
	responded     atomic.Bool // cleared by rejectDuplicate; set when a pong arrives
	authenticated atomic.Bool // set once the peer has authenticated with TLS; never cleared

	mu          sync.Mutex
	incarnation raft.Incarnation // zero before the first handshake
	process     uint64           // the peer's Identity.Process, if sent
	address     string           // address of the last successful handshake
	lastError   error
}

// newRoute starts the links to a peer. The caller must hold t.mu, and the transport must be
// running.
func newRoute(t *Transport, peer transport.Peer) *route {
	r := &route{t: t}
	r.peer.Store(&peer)
	ctx, end := context.WithCancel(t.closedCtx)
	r.end = end
	for class := range r.links {
		l := newLink(r, transport.Class(class))
		r.links[class] = l
		t.sending.Add(1)
		t.running.Go(func() {
			defer t.sending.Done()
			l.run(ctx)
		})
	}
	return r
}

// update applies a new peer list entry.
func (r *route) update(peer transport.Peer) {
	old := r.peer.Swap(&peer)
	r.mu.Lock()
	moved := (old.Address != peer.Address && old.Elsewhere != peer.Address) || old.Name != peer.Name
	replaced := !r.incarnation.IsZero() && !peer.Takes(r.incarnation)
	r.mu.Unlock()
	for _, l := range r.links {
		if moved || replaced {
			l.interrupt()
		}
		if moved || replaced || old.Elsewhere != peer.Elsewhere {
			l.redial.Notify()
		}
	}
}

// push queues a message without blocking.
func (r *route) push(m *raft.Message) {
	size := controlBytes
	for i := range m.Entries {
		size += m.Entries[i].Size()
	}
	r.links[transport.ClassOf(m.Type)].push(m, size)
}

// countDropped records n dropped messages.
func (r *route) countDropped(n int) {
	if n == 0 {
		return
	}
	r.dropped.Add(uint64(n))
	label := r.peer.Load().Label()
	for range n {
		r.t.cfg.Observer.PeerSendFailed(label, r.t.cfg.label())
	}
}

// measured records a round-trip time.
func (r *route) measured(d time.Duration) {
	r.roundTrip.Store(max(int64(d), 1))
	r.responded.Store(true)
	r.t.cfg.Observer.PeerRoundTrip(r.peer.Load().Label(), r.t.cfg.label(), d.Seconds())
}

// recordHandshake records the peer's identity after a successful handshake.
func (r *route) recordHandshake(peer transport.Identity, address string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.incarnation = peer.Incarnation
	r.process = peer.Process
	r.address = address
	r.lastError = nil
}

// failed records a connection error.
func (r *route) failed(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lastError = err
}

// stats returns the connection statistics for the peer.
func (r *route) stats() transport.PeerStats {
	peer := r.peer.Load()
	s := transport.PeerStats{
		Name: peer.Name, Address: peer.Address,
		Connected:     r.links[transport.Control].connected.Load(),
		BulkConnected: r.links[transport.Bulk].connected.Load(),

		MessagesConnected: r.links[transport.Messages].connected.Load(),
		Secure:            r.links[transport.Control].connected.Load() && r.links[transport.Control].secure.Load(),

		RoundTrip: time.Duration(r.roundTrip.Load()),
		Dropped:   r.dropped.Load(),
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	s.Incarnation = r.incarnation
	if r.lastError != nil && (!s.Connected || !s.BulkConnected) {
		s.LastError = r.lastError.Error()
		_, rejected := errors.AsType[*transport.Refusal](r.lastError)
		s.HandshakeFailed = rejected || errors.Is(r.lastError, errPlaintext)
	}
	return s
}
