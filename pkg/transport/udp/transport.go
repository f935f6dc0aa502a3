package udp

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport"
	"github.com/coordd/coordd/pkg/transport/internal/exchange"
	"github.com/coordd/coordd/pkg/transport/tcp"
	"github.com/coordd/coordd/pkg/transport/udp/seal"
)

// Limits of the per-peer send queues.
const (
	controlQueue   = 4096
	bulkQueueBytes = 8 << 20
)

// Transport implements transport.Transport and transport.Statistics over UDP, with TCP for large
// messages and as a fallback.
type Transport struct {
	cfg     Config
	sizes   []int
	tcp     *tcp.Transport
	started time.Time

	// closingCtx is canceled when Close starts, and the queues are then flushed. closedCtx is
	// canceled when flushing has finished or timed out.
	closingCtx, closedCtx   context.Context
	beginClose, finishClose context.CancelFunc
	running, sending        sync.WaitGroup

	// The session maps are copy-on-write, so that Send and the reader need no lock.
	sessionsByPeer atomic.Pointer[map[raft.MemberID]*session]
	sessionsByID   atomic.Pointer[map[seal.ID]*session]

	mu      sync.Mutex
	handler transport.Handler // immutable once set
	self    raft.MemberID
	socket  Socket
	port    uint16 // UDP port, if different from the listener's
	// time when each peer was first seen connected without a session.
	since   map[raft.MemberID]time.Duration
	dropped map[raft.MemberID]*atomic.Uint64 // dropped messages

	// warned holds the members whose datagram outage was logged. An outage can outlast a session.
	warned sync.Map

	unreachable *exchange.UnreachablePeers
	paths       paths
	// pathObserver is the observer if it implements PathObserver, and nil otherwise.
	pathObserver transport.PathObserver
	inbox        []raft.Message // scratch space of the reader goroutine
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
	if cfg.TCP.Observer == nil {
		cfg.TCP.Observer = transport.NopObserver{}
	}
	if cfg.TCP.Logger == nil {
		cfg.TCP.Logger = hclog.NewNullLogger()
	}
	cfg.TCP.Observer = exchange.ProtectObserver(cfg.TCP.Observer, cfg.TCP.Logger)
	t := &Transport{
		started:     time.Now(),
		unreachable: exchange.NewUnreachablePeers(),
		since:       map[raft.MemberID]time.Duration{},
		dropped:     map[raft.MemberID]*atomic.Uint64{},
	}
	cfg.TCP.Beside = sideChannel{t}
	t.pathObserver, _ = cfg.TCP.Observer.(transport.PathObserver)
	t.cfg = cfg
	t.sizes = cfg.packetSizes()
	if t.tcp, err = tcp.New(cfg.TCP); err != nil {
		return nil, err
	}
	t.closedCtx, t.finishClose = context.WithCancel(context.Background())
	t.closingCtx, t.beginClose = context.WithCancel(t.closedCtx)
	t.sessionsByPeer.Store(&map[raft.MemberID]*session{})
	t.sessionsByID.Store(&map[seal.ID]*session{})
	return t, nil
}

// now returns the monotonic time that all sessions use.
func (t *Transport) now() time.Duration { return time.Since(t.started) }

// outageLogDelay returns how long UDP must fail before the outage is logged. The delay exceeds
// IdleTimeout, so that a dead peer is not reported as a UDP outage.
func (t *Transport) outageLogDelay() time.Duration { return 2 * min(t.cfg.TCP.IdleTimeout, time.Hour) }

// Start binds the listener and the socket, and starts dialing the peers.
func (t *Transport) Start(h transport.Handler) error {
	t.mu.Lock() // a peer may connect before the socket is open
	defer t.mu.Unlock()
	if t.handler == nil {
		t.handler = h
		t.self = h.Identity().Member
	}
	if err := t.tcp.Start(largeAckHandler{h, t}); err != nil {
		return err
	}
	socket, err := t.open()
	if err != nil {
		canceled, cancel := context.WithCancel(context.Background())
		cancel()
		return errors.Join(err, t.tcp.Close(canceled))
	}
	t.socket = socket
	t.running.Go(func() { t.unreachable.Run(t.closedCtx, h.Unreachable) })
	t.running.Go(func() { t.read(socket) })
	return nil
}

// open binds the socket to the listener's port. If that port is ephemeral and already in use for
// UDP, open picks another port, which is sent to peers in the key exchange.
func (t *Transport) open() (Socket, error) {
	listener, err := netip.ParseAddrPort(t.tcp.Addr())
	if err != nil {
		return nil, fmt.Errorf("udp: listener does not have a TCP address: %w", err)
	}
	local := t.local(listener)
	socket, err := t.openSocket(local)
	if errors.Is(err, syscall.EADDRINUSE) && anyPort(t.cfg.TCP.Listen) && t.cfg.Local == "" {
		socket, err = t.openSocket(netip.AddrPortFrom(local.Addr(), 0))
	}
	if err != nil {
		return nil, err
	}
	if bound, ok := socket.LocalAddr().(*net.UDPAddr); ok && bound.Port != int(listener.Port()) {
		t.port = uint16(bound.Port)
	}
	return socket, nil
}

// Addr returns the listener's address, or "" before Start.
func (t *Transport) Addr() string { return t.tcp.Addr() }

// SetPeers replaces the peer list and immediately closes the sessions of unlisted members.
func (t *Transport) SetPeers(peers []transport.Peer) {
	t.tcp.SetPeers(peers)
	for _, w := range *t.sessionsByPeer.Load() {
		if !exchange.Admits(t.handler, peers, w.peer) {
			w.End()
		}
	}
}

// register makes w the current session for its peer, and returns false if the transport is closing.
func (t *Transport) register(w *session) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closingCtx.Err() != nil {
		return false
	}
	byPeer, byID := maps.Clone(*t.sessionsByPeer.Load()), maps.Clone(*t.sessionsByID.Load())
	if old := byPeer[w.peer.Member]; old != nil {
		old.end()
		delete(byID, old.local.session)
	}
	byPeer[w.peer.Member] = w
	byID[w.local.session] = w
	t.sessionsByPeer.Store(&byPeer)
	t.sessionsByID.Store(&byID)
	delete(t.since, w.peer.Member)
	t.sending.Go(w.run)
	t.running.Go(w.deliver)
	return true
}

// unregister removes a session and drops its queued messages, as a broken connection would.
func (t *Transport) unregister(w *session) {
	t.mu.Lock()
	if (*t.sessionsByID.Load())[w.local.session] == w {
		sessions := maps.Clone(*t.sessionsByID.Load())
		delete(sessions, w.local.session)
		t.sessionsByID.Store(&sessions)
	}
	if (*t.sessionsByPeer.Load())[w.peer.Member] == w {
		byPeer := maps.Clone(*t.sessionsByPeer.Load())
		delete(byPeer, w.peer.Member)
		t.sessionsByPeer.Store(&byPeer)
	}
	t.mu.Unlock()
	t.countDropped(w, w.control.Clear()+w.bulk.Clear())
}

// countDropped records n dropped messages.
func (t *Transport) countDropped(w *session, n int) {
	if n == 0 {
		return
	}
	t.mu.Lock()
	lost := t.dropped[w.peer.Member]
	if lost == nil {
		lost = new(atomic.Uint64)
		t.dropped[w.peer.Member] = lost
	}
	t.mu.Unlock()
	lost.Add(uint64(n))
	for range n {
		t.cfg.TCP.Observer.PeerSendFailed(w.label, Name)
	}
}

// Stats returns the connection statistics for each peer. A peer that is reachable over TCP counts
// as connected only after the UDP path has been confirmed or has timed out.
func (t *Transport) Stats() map[raft.MemberID]transport.PeerStats {
	stats := t.tcp.Stats()
	byPeer := *t.sessionsByPeer.Load()
	now := t.now()
	t.mu.Lock()
	defer t.mu.Unlock()
	for id, s := range stats {
		if lost := t.dropped[id]; lost != nil {
			s.Dropped += lost.Load()
		}
		if w := byPeer[id]; w != nil {
			s.Connected = s.Connected && (w.up.Load() || now-w.startedAt >= t.outageLogDelay())
			w.mu.Lock()
			if trip := w.flow.RoundTrip(); trip > 0 {
				s.RoundTrip = trip
			}
			w.mu.Unlock()
		} else if s.Connected {
			if t.since[id] == 0 {
				t.since[id] = now
			}
			s.Connected = now-t.since[id] >= t.outageLogDelay()
		} else {
			delete(t.since, id)
		}
		stats[id] = s
	}
	return stats
}

// Request implements transport.Messenger.
func (t *Transport) Request(ctx context.Context, to raft.MemberID, body []byte) ([]byte, error) {
	return t.tcp.Request(ctx, to, body)
}

// Notify implements transport.Messenger.
func (t *Transport) Notify(to raft.MemberID, body []byte) error { return t.tcp.Notify(to, body) }

// Announce implements transport.Messenger.
func (t *Transport) Announce(ctx context.Context, address string, body []byte) ([]byte, error) {
	return t.tcp.Announce(ctx, address, body)
}

// Close flushes the queues and briefly waits for acknowledgments, unless ctx is canceled first.
// Close then behaves like the TCP transport's Close.
func (t *Transport) Close(ctx context.Context) error {
	t.beginClose()
	t.mu.Lock() // ensures that Wait covers sessions that are being registered
	socket := t.socket
	t.mu.Unlock()
	exchange.Wait(ctx, &t.sending)
	err := t.tcp.Close(ctx)
	t.finishClose()
	if socket != nil {
		socket.Close()
	}
	if last := exchange.WaitLast(ctx, &t.running); last != nil {
		return errors.Join(err, fmt.Errorf("udp: %w", last))
	}
	return err
}
