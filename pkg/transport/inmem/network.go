package inmem

import (
	"fmt"
	"sync"
	"time"

	"github.com/coordd/coordd/pkg/raft"
)

// pair is a directed link between two members.
type pair struct{ from, to raft.MemberID }

// fault holds the faults injected into one directed link.
type fault struct {
	cut    bool
	delay  time.Duration
	filter func(raft.Message) bool
}

// Network connects transports in one process. Network is safe for concurrent use.
type Network struct {
	mu       sync.Mutex
	nodes    map[string]*Transport
	faults   map[pair]*fault
	isolated map[raft.MemberID]bool
	names    int
	// epoch is incremented by each change that forces a reconnect.
	epoch uint64
}

// NewNetwork returns a network without faults.
func NewNetwork() *Network {
	return &Network{nodes: map[string]*Transport{}, faults: map[pair]*fault{}, isolated: map[raft.MemberID]bool{}}
}

// Cut silently drops all traffic between two members, in both directions, until Heal.
func (n *Network) Cut(a, b raft.MemberID) {
	n.change(func() {
		n.fault(a, b).cut = true
		n.fault(b, a).cut = true
	})
}

// CutOneWay silently drops all traffic from one member to another. Established connections keep
// working in the reverse direction, but a new connection needs both directions.
func (n *Network) CutOneWay(from, to raft.MemberID) {
	n.change(func() { n.fault(from, to).cut = true })
}

// Heal removes the partition between two members, in both directions.
func (n *Network) Heal(a, b raft.MemberID) {
	n.change(func() {
		n.fault(a, b).cut = false
		n.fault(b, a).cut = false
	})
}

// Isolate silently drops all traffic to and from a member, until Rejoin.
func (n *Network) Isolate(id raft.MemberID) { n.change(func() { n.isolated[id] = true }) }

// Rejoin undoes Isolate. Partitions created by Cut and CutOneWay remain.
func (n *Network) Rejoin(id raft.MemberID) { n.change(func() { delete(n.isolated, id) }) }

// HealAll removes all partitions, isolations, delays and filters.
func (n *Network) HealAll() {
	n.change(func() {
		clear(n.faults)
		clear(n.isolated)
	})
}

// SetDelay delays traffic from one member to another by d, preserving the order.
func (n *Network) SetDelay(from, to raft.MemberID, d time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.fault(from, to).delay = d
}

// SetDrop installs a filter that drops a Raft message from one member to another if drop returns
// true. A nil function removes the filter. The filter runs on the transport's goroutines and must
// not call the Network.
func (n *Network) SetDrop(from, to raft.MemberID, drop func(raft.Message) bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.fault(from, to).filter = drop
}

// change applies f and forces all connections to be revalidated.
func (n *Network) change(f func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f()
	n.epoch++
}

// fault returns the faults of a directed link. The caller must hold n.mu.
func (n *Network) fault(from, to raft.MemberID) *fault {
	p := pair{from, to}
	if n.faults[p] == nil {
		n.faults[p] = &fault{}
	}
	return n.faults[p]
}

// conditions returns the current faults of a directed link and the current epoch.
func (n *Network) conditions(from, to raft.MemberID) (f fault, epoch uint64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if p := n.faults[pair{from, to}]; p != nil {
		f = *p
	}
	f.cut = f.cut || n.isolated[from] || n.isolated[to]
	return f, n.epoch
}

// lookup returns the transport that listens at address, or nil.
func (n *Network) lookup(address string) *Transport {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.nodes[address]
}

// listen registers a transport at address, or at an unused address if address is empty.
func (n *Network) listen(t *Transport, address string) (string, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for address == "" {
		n.names++
		if name := fmt.Sprintf("inmem:%d", n.names); n.nodes[name] == nil {
			address = name
		}
	}
	if n.nodes[address] != nil {
		return "", fmt.Errorf("inmem: listen on %s: address in use", address)
	}
	n.nodes[address] = t
	return address, nil
}

// leave unregisters the transport at an address.
func (n *Network) leave(t *Transport, address string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.nodes[address] == t {
		delete(n.nodes, address)
	}
}
