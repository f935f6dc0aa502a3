package tcp

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coordd/coordd/internal/base/dns"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport"
	"github.com/coordd/coordd/pkg/transport/internal/exchange"
)

// ErrClosed is returned by Start after Close.
var ErrClosed = fmt.Errorf("tcp: %w", transport.ErrClosed)

// Transport implements transport.Transport and transport.Statistics over TCP.
type Transport struct {
	cfg     Config
	started time.Time
	process uint64 // Identity.Process

	// closingCtx is canceled when Close starts: dialing stops and the queues are flushed. closedCtx is
	// canceled when flushing has finished or timed out.
	closingCtx, closedCtx   context.Context
	beginClose, finishClose context.CancelFunc
	running                 sync.WaitGroup // all goroutines
	sending                 sync.WaitGroup // goroutines that may have messages to flush

	// routes is copy-on-write, so that Send can read it without locking.
	routes atomic.Pointer[map[raft.MemberID]*route]

	reporting sync.Mutex // orders the calls of SetConnected; acquired before mu

	mu       sync.Mutex
	handler  transport.Handler
	self     raft.MemberID
	listener net.Listener
	peers    []transport.Peer // never modified in place
	inbound  map[inboundKey]*inbound
	server   *exchange.Server // nil before Start

	hosts       *dns.Hosts
	client      *exchange.Client
	pending     *pendingHandshakes
	logDedup    *logDedup
	unreachable *exchange.UnreachablePeers
	closeOnce   sync.Once
}

var (
	_ transport.Transport  = (*Transport)(nil)
	_ transport.Statistics = (*Transport)(nil)
)

// New validates the configuration and returns a transport, which is idle until Start.
func New(cfg Config) (*Transport, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, err
	}
	t := &Transport{cfg: cfg, started: time.Now(), process: rand.Uint64() | 1, inbound: map[inboundKey]*inbound{},
		client: exchange.NewClient(cfg.ResendInterval), logDedup: newLogDedup(), unreachable: exchange.NewUnreachablePeers()}
	t.pending = newPendingHandshakes(4*cfg.Backlog, max(2*cfg.Backlog, 4), func() {
		cfg.Observer.PeerRejected(transport.RejectTimeout)
	})
	t.closedCtx, t.finishClose = context.WithCancel(context.Background())
	t.closingCtx, t.beginClose = context.WithCancel(t.closedCtx)
	t.hosts = dns.NewHosts(t.closingCtx)
	t.routes.Store(&map[raft.MemberID]*route{})
	return t, nil
}

// Start binds the listener and starts dialing the peers.
func (t *Transport) Start(h transport.Handler) error {
	self := h.Identity().Member
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closingCtx.Err() != nil {
		return ErrClosed
	}
	if t.handler != nil {
		return errors.New("tcp: start called twice")
	}
	listener := t.cfg.Listener
	if listener == nil {
		lc := net.ListenConfig{Control: controlTTL(t.cfg.IPTTL)}
		var err error
		if listener, err = lc.Listen(t.closingCtx, "tcp", t.cfg.Listen); err != nil {
			return fmt.Errorf("tcp: failed to listen for peers: %w", err)
		}
	}
	t.handler = h
	t.self = self
	t.listener = listener
	t.server = exchange.NewServer(h, transport.NewJournal(t.cfg.JournalBytes, t.cfg.JournalExpiry), t.running.Go)
	t.running.Go(func() { t.unreachable.Run(t.closedCtx, h.Unreachable) })
	t.running.Go(func() { t.acceptAll(listener) })
	t.reroute()
	return nil
}

// Addr returns the listener's address, or "" before Start.
func (t *Transport) Addr() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.listener == nil {
		return ""
	}
	return t.listener.Addr().String()
}

// advertised returns the address that peers use to reach this node.
func (t *Transport) advertised() string {
	if t.cfg.Advertise != "" {
		return t.cfg.Advertise
	}
	return t.Addr()
}

// SetPeers replaces the peer list, which may include this node. SetPeers closes the connections to
// and from members that are not listed or whose incarnation does not match, and redials peers whose
// address has changed.
func (t *Transport) SetPeers(peers []transport.Peer) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.peers = append([]transport.Peer(nil), peers...)
	if t.handler == nil || t.closingCtx.Err() != nil {
		return
	}
	t.reroute()
	for _, in := range t.inbound {
		if !t.admits(in.caller) {
			in.end()
		}
	}
}

// reroute updates the routes to match the peer list. The caller must hold t.mu.
func (t *Transport) reroute() {
	old := *t.routes.Load()
	routes := make(map[raft.MemberID]*route, len(t.peers))
	for _, p := range t.peers {
		if p.ID == t.self || routes[p.ID] != nil {
			continue
		}
		if r := old[p.ID]; r != nil {
			routes[p.ID] = r
			r.update(p)
		} else {
			routes[p.ID] = newRoute(t, p)
		}
	}
	t.routes.Store(&routes)
	for id, r := range old {
		if routes[id] == nil {
			r.end()
			t.client.ClosePeer(id)
		}
	}
}

// admits reports whether an admitted peer may stay connected. The caller must hold t.mu.
func (t *Transport) admits(caller transport.Identity) bool {
	misnamed := func(p transport.Peer) bool { return p.ID == caller.Member && !t.matchesName(&p, caller) }
	return exchange.Admits(t.handler, t.peers, caller) && !slices.ContainsFunc(t.peers, misnamed)
}

// reachableAt returns the peer's address if its recorded incarnation is connected, and ""
// otherwise.
func (t *Transport) reachableAt(p transport.Peer) string {
	if r := (*t.routes.Load())[p.ID]; r != nil {
		if s := r.stats(); s.Connected && s.Incarnation == p.Incarnation {
			return s.Address
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if in := t.inbound[inboundKey{p.ID, transport.Control}]; in != nil && in.caller.Incarnation == p.Incarnation {
		return in.caller.Address
	}
	return ""
}

// list returns the current peers. The caller must not modify the slice.
func (t *Transport) list() []transport.Peer {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.peers
}

// Send writes messages to their recipients, or queues them if writing would block.
func (t *Transport) Send(ms []raft.Message) {
	routes := *t.routes.Load()
	for i := range ms {
		if r := routes[ms[i].To]; r != nil && ms[i].Type == raft.MsgSnapshot {
			r.countDropped(1)
		} else if r != nil {
			r.push(&ms[i])
		} // Otherwise the peer was removed; do not count the drop under another label.
	}
	for i := range ms { // flush after queuing, to batch the messages for each peer
		if r := routes[ms[i].To]; r != nil {
			r.links[transport.ClassOf(ms[i].Type)].flush()
		}
	}
}

// Stats returns the connection statistics for each peer.
func (t *Transport) Stats() map[raft.MemberID]transport.PeerStats {
	routes := *t.routes.Load()
	out := make(map[raft.MemberID]transport.PeerStats, len(routes))
	for id, r := range routes {
		stats := r.stats()
		stats.Incoming = t.hasIncoming(id)
		out[id] = stats
	}
	return out
}

// Close flushes the queues of connected peers, until a write stalls or ctx is canceled, and then
// closes all connections. In-flight requests fail with transport.ErrClosed, and the contexts of
// running handlers are canceled. After Close returns nil, all transport goroutines have exited and
// the handler is no longer called. If ctx is canceled first, Close closes the connections
// immediately; if a handler call then remains blocked, Close returns the context's cause.
func (t *Transport) Close(ctx context.Context) error {
	t.beginClose()
	t.client.Close()
	t.closeOnce.Do(func() {
		t.mu.Lock()
		if t.server != nil {
			t.server.Stop()
		}
		listener := t.listener
		if listener == nil {
			listener = t.cfg.Listener
		}
		t.mu.Unlock()
		if listener != nil {
			listener.Close()
		}
		t.pending.closeAll()
	})
	exchange.Wait(ctx, &t.sending)
	t.finishClose()
	if err := exchange.WaitLast(ctx, &t.running); err != nil {
		return fmt.Errorf("tcp: %w", err)
	}
	return nil
}
