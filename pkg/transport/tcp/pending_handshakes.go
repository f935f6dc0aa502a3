package tcp

import (
	"net"
	"net/netip"
	"sync"
)

// pendingHandshakes bounds the connections whose callers are not known yet, in all and by their origin. Over a
// bound the oldest one is closed rather than the newest refused: an honest caller is done within
// milliseconds, one that only holds the place is not.
type pendingHandshakes struct {
	evicted func() // called for each that is closed

	mu      sync.Mutex
	waiting []*pendingEntry // oldest first
	byHost  map[string]int
	total   int // bound in all
	host    int // bound for one origin
	closed  bool
}

// pendingEntry is one such connection.
type pendingEntry struct {
	conn net.Conn
	host string
}

func newPendingHandshakes(total, host int, evicted func()) *pendingHandshakes {
	return &pendingHandshakes{evicted: evicted, byHost: map[string]int{}, total: total, host: host}
}

// add enters a connection and makes room for it.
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

// remove takes out a connection whose handshake has ended; false: it was closed before.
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

// closeAll closes what waits and what is still to come.
func (p *pendingHandshakes) closeAll() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = true
	for len(p.waiting) > 0 {
		closeNow(p.removeAt(0).conn)
	}
}

// evict closes the oldest one of a host, or of all.
func (p *pendingHandshakes) evict(host string) {
	for i, w := range p.waiting {
		if host == "" || w.host == host {
			closeNow(p.removeAt(i).conn)
			p.evicted()
			return
		}
	}
}

// removeAt takes out the i-th one.
func (p *pendingHandshakes) removeAt(i int) *pendingEntry {
	e := p.waiting[i]
	p.waiting = append(p.waiting[:i], p.waiting[i+1:]...)
	if p.byHost[e.host]--; p.byHost[e.host] == 0 {
		delete(p.byHost, e.host)
	}
	return e
}

// originOf is what a caller counts as where there is a bound by address: its IPv4 address, or the /64 that its IPv6 address
// is in, since whoever has one of these has them all (RFC 6177).
func originOf(conn net.Conn) string {
	host := remoteHost(conn)
	addr, err := netip.ParseAddr(host)
	if err != nil || addr.Unmap().Is4() {
		return host
	}
	return netip.PrefixFrom(addr.WithZone(""), 64).Masked().String()
}
