package inmem

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/coordd/coordd/internal/raft/remedy"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport"
	"github.com/coordd/coordd/pkg/transport/internal/exchange"
)

// transportLabel is the name of this transport in metrics.
const transportLabel = "inmem"

// ErrClosed is returned by Start after Close.
var ErrClosed = fmt.Errorf("inmem: %w", transport.ErrClosed)

// Config configures one node's transport. The zero value is ready to use.
type Config struct {
	// Address is the transport's address and can be any string. If empty, the network assigns one.
	Address string
	// RetryInterval is the delay between connection attempts. The default is 10 ms.
	RetryInterval time.Duration
	// ControlItems and BulkBytes limit the per-peer queues. The defaults are 4,096 messages and 4
	// MiB.
	ControlItems, BulkBytes int
	// ResendInterval is how long a request waits for a response before it is resent. The interval
	// doubles with each retry. The default is ten times RetryInterval.
	ResendInterval time.Duration
	// JournalBytes and JournalExpiry limit the deduplication cache (transport.Journal). The
	// defaults are 10 MiB and 10 s.
	JournalBytes  int
	JournalExpiry time.Duration

	Observer transport.Observer // optional
	Logger   hclog.Logger       // optional
}

// Transport is one node's endpoint on a Network. Transport implements transport.Transport and
// transport.Statistics.
type Transport struct {
	network *Network
	cfg     Config

	// receiving is read-locked while another node calls the handler. Close acquires the write lock
	// to wait for running calls and prevent new calls.
	receiving sync.RWMutex
	closed    bool

	mu       sync.Mutex
	handler  transport.Handler
	self     raft.MemberID
	address  string
	peers    []transport.Peer
	routes   map[raft.MemberID]*route
	rejected map[raft.MemberID]transport.Rejection // last logged rejection, by caller
	ended    bool
	running  sync.WaitGroup

	client *exchange.Client
	server *exchange.Server // nil before Start

	unreachable *exchange.UnreachablePeers
	alive       context.Context // canceled when Close is called
	end         context.CancelFunc
}

var (
	_ transport.Transport  = (*Transport)(nil)
	_ transport.Statistics = (*Transport)(nil)
)

// New returns a transport on the network. The transport is unreachable until Start.
func (n *Network) New(cfg Config) *Transport {
	if cfg.RetryInterval <= 0 {
		cfg.RetryInterval = 10 * time.Millisecond
	}
	cfg.RetryInterval = boundInterval(cfg.RetryInterval)
	if cfg.ControlItems <= 0 {
		cfg.ControlItems = 4096
	}
	if cfg.BulkBytes <= 0 {
		cfg.BulkBytes = 4 << 20
	}
	if cfg.Observer == nil {
		cfg.Observer = transport.NopObserver{}
	}
	if cfg.Logger == nil {
		cfg.Logger = hclog.NewNullLogger()
	}
	cfg.Observer = exchange.ProtectObserver(cfg.Observer, cfg.Logger)
	if cfg.ResendInterval <= 0 {
		cfg.ResendInterval = 10 * cfg.RetryInterval
	}
	cfg.ResendInterval = boundInterval(cfg.ResendInterval)
	alive, end := context.WithCancel(context.Background())
	return &Transport{
		network:     n,
		cfg:         cfg,
		routes:      map[raft.MemberID]*route{},
		rejected:    map[raft.MemberID]transport.Rejection{},
		client:      exchange.NewClient(cfg.ResendInterval),
		unreachable: exchange.NewUnreachablePeers(),
		alive:       alive,
		end:         end,
	}
}

// Start registers the transport with the network and starts connecting to its peers.
func (t *Transport) Start(h transport.Handler) error {
	self := h.Identity().Member
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ended {
		return ErrClosed
	}
	if t.handler != nil {
		return errors.New("inmem: start called twice")
	}
	// Set the handler before publishing the address.
	t.handler = h
	t.self = self
	t.server = exchange.NewServer(h, transport.NewJournal(t.cfg.JournalBytes, t.cfg.JournalExpiry), t.running.Go)
	address, err := t.network.listen(t, t.cfg.Address)
	if err != nil {
		t.handler = nil
		return err
	}
	t.address = address
	t.running.Go(func() { t.unreachable.Run(t.alive, h.Unreachable) })
	t.reroute()
	return nil
}

// Addr returns the transport's address on the network.
func (t *Transport) Addr() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.address
}

// SetPeers replaces the peer list.
func (t *Transport) SetPeers(peers []transport.Peer) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.peers = append([]transport.Peer(nil), peers...)
	if t.handler != nil && !t.ended {
		t.reroute()
	}
}

// reroute updates the routes to match the peer list. The caller must hold t.mu.
func (t *Transport) reroute() {
	desired := map[raft.MemberID]transport.Peer{}
	for _, p := range t.peers {
		if p.ID != t.self {
			desired[p.ID] = p
		}
	}
	for id, r := range t.routes {
		if p, ok := desired[id]; !ok || p != r.peer {
			r.end()
			delete(t.routes, id)
			if !ok {
				t.client.ClosePeer(id)
			}
		}
	}
	for id, p := range desired {
		if t.routes[id] == nil {
			t.routes[id] = newRoute(t, p)
		}
	}
}

// Send queues messages for their recipients.
func (t *Transport) Send(ms []raft.Message) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for i := range ms {
		r := t.routes[ms[i].To]
		if r != nil && ms[i].Type == raft.MsgSnapshot {
			r.countDropped(1)
			continue
		}
		if r == nil {
			continue // the peer was removed, so there is no metric label to count the drop under
		}
		r.send(ms[i])
	}
}

// Stats returns the connection statistics for each peer.
func (t *Transport) Stats() map[raft.MemberID]transport.PeerStats {
	t.mu.Lock()
	defer t.mu.Unlock()
	out := make(map[raft.MemberID]transport.PeerStats, len(t.routes))
	for id, r := range t.routes {
		out[id] = r.stats()
	}
	return out
}

// Close removes the transport from the network. In-flight requests fail with transport.ErrClosed,
// and the contexts of running handlers are canceled. After Close returns nil, no handler call is
// running or will start.
func (t *Transport) Close(ctx context.Context) error {
	t.mu.Lock()
	t.ended = true
	t.end()
	t.client.Close()
	if t.server != nil {
		t.server.Stop()
	}
	for id, r := range t.routes {
		r.end()
		delete(t.routes, id)
	}
	t.network.leave(t, t.address)
	t.mu.Unlock()

	done := make(chan struct{})
	go func() {
		t.receiving.Lock()
		t.closed = true
		t.receiving.Unlock()
		t.running.Wait()
		close(done)
	}()
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("inmem: close: %w", context.Cause(ctx))
	}
}

// enter returns the handler for use by another node's goroutine, which must call
// t.receiving.RUnlock afterwards. If the transport is closed, enter returns nil and holds no lock.
func (t *Transport) enter() transport.Handler {
	t.receiving.RLock()
	if t.closed {
		t.receiving.RUnlock()
		return nil
	}
	return t.handler
}

// admits reports whether an admitted caller may stay connected.
func (t *Transport) admits(caller transport.Identity) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return !t.ended && exchange.Admits(t.handler, t.peers, caller)
}

// reachableAt returns the peer's address if its recorded incarnation is connected, and ""
// otherwise.
func (t *Transport) reachableAt(p transport.Peer) string {
	if s := t.Stats()[p.ID]; s.Connected && s.Incarnation == p.Incarnation {
		return s.Address
	}
	return ""
}

// list returns the current peers.
func (t *Transport) list() []transport.Peer {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.peers
}

// reject counts a rejected caller, and logs the rejection unless the previous rejection was of the
// same kind.
func (t *Transport) reject(caller raft.MemberID, r *transport.Refusal) {
	t.cfg.Observer.PeerRejected(r.Kind)
	t.mu.Lock()
	changed := t.rejected[caller] != r.Kind
	t.rejected[caller] = r.Kind
	t.mu.Unlock()
	if changed {
		t.cfg.Logger.Warn("peer refused", "kind", string(r.Kind), "reason", remedy.ForLibrary(r.Text))
	}
}

// boundInterval prevents a busy loop, and an overflow in multiples of the interval.
func boundInterval(d time.Duration) time.Duration {
	return min(max(d, time.Millisecond), 365*24*time.Hour)
}
