package tcp

import (
	"net"
	"net/netip"
	"sync"
)

// pendingHandshakes limits the connections from unidentified peers, in total and per origin. When a
// limit is reached, the oldest connection is closed to make room, because a legitimate peer
// completes its handshake within milliseconds.
type pendingHandshakes struct {
	evicted func() // called for each evicted connection

	mu      sync.Mutex
	waiting []*pendingEntry // oldest first
	byHost  map[string]int
	total   int // total limit
	host    int // limit per origin
	closed  bool
}

// pendingEntry is a connection that has not completed its handshake.
type pendingEntry struct {
	conn net.Conn
	host string
}

func newPendingHandshakes(total, host int, evicted func()) *pendingHandshakes {
	return &pendingHandshakes{evicted: evicted, byHost: map[string]int{}, total: total, host: host}
}

// add registers a connection, evicting an older one if necessary.
func (p *pendingHandshakes) add(conn net.Conn) *pendingEntry {
	e := &pendingEntry{conn: conn, host: originOf(conn)}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		closeNow(conn)
		return e
	}
	if p.byHost[e.host] >= p.host {
		p.evict(e.host)
	} else if len(p.waiting) >= p.total {
		p.evict("")
	}
	p.waiting = append(p.waiting, e)
	p.byHost[e.host]++
	return e
}

// remove unregisters a connection after its handshake, and returns false if the connection was
// already closed.
func (p *pendingHandshakes) remove(e *pendingEntry) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	for i, w := range p.waiting {
		if w == e {
			p.removeAt(i)
			return true
		}
	}
	return false
}

// closeAll closes all current and future pending connections.
func (p *pendingHandshakes) closeAll() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = true
	for len(p.waiting) > 0 {
		closeNow(p.removeAt(0).conn)
	}
}

// evict closes the oldest connection from host, or the oldest overall if host is empty.
func (p *pendingHandshakes) evict(host string) {
	for i, w := range p.waiting {
		if host == "" || w.host == host {
			closeNow(p.removeAt(i).conn)
			p.evicted()
			return
		}
	}
}

// removeAt removes and returns the entry at index i.
func (p *pendingHandshakes) removeAt(i int) *pendingEntry {
	e := p.waiting[i]
	p.waiting = append(p.waiting[:i], p.waiting[i+1:]...)
	p.byHost[e.host]--
	if p.byHost[e.host] == 0 {
		delete(p.byHost, e.host)
	}
	return e
}

// originOf returns the key for per-address limits: the connecting peer's IPv4 address or IPv6 /64
// prefix. A host with one IPv6 address usually controls the whole /64 (RFC 6177).
func originOf(conn net.Conn) string {
	host := remoteHost(conn)
	addr, err := netip.ParseAddr(host)
	if err != nil || addr.Unmap().Is4() {
		return host
	}
	return netip.PrefixFrom(addr.WithZone(""), 64).Masked().String()
}
