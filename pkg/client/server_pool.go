package client

import (
	"slices"
	"sync"

	"github.com/nats-io/nats.go"
)

// serverPool remembers the servers that a client with a single URL has discovered. A removed or
// isolated server stops advertising the others, and nats.go then forgets them, just when the client
// needs one.
type serverPool struct {
	mu      sync.Mutex
	known   []nats.Server
	current []string // the configured host and its address; nil while connected to another server
}

// option returns a NATS option that records discoveries, in addition to the caller's handler.
func (p *serverPool) option(o *nats.Options) error {
	handler := o.DiscoveredServersCB
	o.DiscoveredServersCB = func(nc *nats.Conn) {
		p.record(nc)
		if handler != nil {
			handler(nc)
		}
	}
	return nil
}

// record runs after each connection and discovery.
func (p *serverPool) record(nc *nats.Conn) {
	servers := nc.ServerPool()
	discovered := nc.DiscoveredServers()
	connectedURL := nc.ConnectedUrl()
	address := nc.ConnectedAddr()
	if address == "" || len(servers)-len(discovered) != 1 {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.current = nil
	for _, s := range servers {
		if s.URL.String() == connectedURL && !slices.Contains(discovered, s.URL.Scheme+"://"+s.URL.Host) {
			p.current = []string{s.URL.Host, address}
		}
	}
	if slices.ContainsFunc(servers, p.isOtherLocked) {
		p.known = servers
	}
}

func (p *serverPool) isOtherLocked(s nats.Server) bool {
	return !slices.Contains(p.current, s.URL.Host)
}

// restore returns the remembered servers to a failing connection that has no other server left.
func (p *serverPool) restore(nc *nats.Conn) {
	p.mu.Lock()
	applies := p.known != nil && p.current != nil
	p.mu.Unlock()
	if !applies {
		return // avoid ServerPool, which blocks during a dial
	}
	servers := nc.ServerPool()
	var urls []string
	p.mu.Lock()
	if !slices.ContainsFunc(servers, p.isOtherLocked) {
		for _, s := range p.known {
			urls = append(urls, s.URL.String())
		}
	}
	p.mu.Unlock()
	if urls != nil {
		_ = nc.SetServerPool(urls) // fails only on a closed connection
	}
}
