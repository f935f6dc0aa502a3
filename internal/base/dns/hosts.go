package dns

import (
	"context"
	"net"
	"net/netip"
	"sync"
	"time"
)

const (
	// maxHosts limits the number of remembered names.
	maxHosts = 1024
	// lateResultTTL is how long a result that arrived after its callers' timeouts stays usable. The
	// value exceeds the time between two join requests to one address.
	lateResultTTL = 5 * time.Minute
)

// Hosts resolves host names. A lookup continues after its caller's timeout, and the next caller
// receives the result, so no timeout keeps the resolver from trying its other name servers. Hosts
// is safe for concurrent use.
type Hosts struct {
	ctx   context.Context // ends all lookups
	query func(ctx context.Context, name string) ([]netip.Addr, error)

	mu    sync.Mutex
	hosts map[string]*host
}

// host is the state of one name.
type host struct {
	known  []netip.Addr // the latest result; a failed lookup does not change it
	lookup *lookup      // in flight, or finished but not received; otherwise nil
}

// lookup is one query. The other fields are valid once done is closed.
type lookup struct {
	done     chan struct{}
	addrs    []netip.Addr
	err      error
	finished time.Time
}

// NewHosts returns a Hosts that uses the default resolver. Canceling ctx ends its lookups.
func NewHosts(ctx context.Context) *Hosts {
	return &Hosts{ctx: ctx, query: queryHost, hosts: make(map[string]*host)}
}

func queryHost(ctx context.Context, name string) ([]netip.Addr, error) {
	name = Absolute(name)
	return Lookup(net.DefaultResolver, name, func(r *net.Resolver) ([]netip.Addr, error) {
		return r.LookupNetIP(ctx, "ip", name)
	})
}

// Resolve returns the result of a lookup, and never substitutes remembered addresses. The caller
// must not modify the slice.
func (h *Hosts) Resolve(ctx context.Context, name string) ([]netip.Addr, error) {
	if addr, err := netip.ParseAddr(name); err == nil {
		return []netip.Addr{addr}, nil
	}
	entry, l := h.begin(name)
	select {
	case <-l.done:
	case <-ctx.Done():
		err := ctx.Err()
		return nil, &net.DNSError{
			UnwrapErr: err,
			Err:       "no response from the name server",
			Name:      name,
			IsTimeout: err == context.DeadlineExceeded,
		}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if entry.lookup == l {
		entry.lookup = nil
	}
	return l.addrs, l.err
}

// ResolveOrCached is like Resolve, but returns the name's previous addresses if the lookup fails or
// takes longer than wait. The caller must verify the identity of the host that it reaches.
func (h *Hosts) ResolveOrCached(ctx context.Context, name string, wait time.Duration) ([]netip.Addr, error) {
	if len(h.cached(name)) > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, wait)
		defer cancel()
	}
	addrs, err := h.Resolve(ctx, name)
	if known := h.cached(name); err != nil && len(known) > 0 {
		return known, nil
	}
	return addrs, err
}

func (h *Hosts) cached(name string) []netip.Addr {
	h.mu.Lock()
	defer h.mu.Unlock()
	if entry := h.hosts[name]; entry != nil {
		return entry.known
	}
	return nil
}

// begin returns the pending lookup of a name, and starts one if necessary.
func (h *Hosts) begin(name string) (*host, *lookup) {
	h.mu.Lock()
	defer h.mu.Unlock()
	entry := h.hosts[name]
	if entry == nil {
		if len(h.hosts) >= maxHosts {
			h.evict()
		}
		entry = &host{}
		h.hosts[name] = entry
	}
	if l := entry.lookup; l != nil && (l.finished.IsZero() || time.Since(l.finished) < lateResultTTL) {
		return entry, l
	}
	entry.lookup = &lookup{done: make(chan struct{})}
	go h.run(name, entry, entry.lookup)
	return entry, entry.lookup
}

// evict forgets an arbitrary name.
func (h *Hosts) evict() {
	for name := range h.hosts {
		delete(h.hosts, name)
		return
	}
}

// run performs a lookup. The resolver's own timeouts limit its duration.
func (h *Hosts) run(name string, entry *host, l *lookup) {
	defer close(l.done)
	addrs, err := h.query(h.ctx, name)
	h.mu.Lock()
	defer h.mu.Unlock()
	l.addrs = addrs
	l.err = err
	l.finished = time.Now()
	if err == nil || NotFound(err) {
		entry.known = addrs
	} else {
		entry.lookup = nil // the next caller retries instead of receiving an old failure
	}
}
