package proxy

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const defaultDialTimeout = 2 * time.Second

// Config configures a proxy.
type Config struct {
	Listen string // host:port
	Target string // host:port
	// Route, if not nil, replaces Target: it returns the target of each new connection.
	Route  func() string
	Source string // local IP address for connections to the target; "" means any
	Seed   uint64 // seeds the random faults
	// DialTimeout bounds the dial to the target. The default is 2 seconds.
	DialTimeout time.Duration
	// Tap, if not nil, receives all data before faults are applied, with the client's host:port and
	// the direction (up is towards the target). It may overwrite b, but must not retain it.
	Tap func(caller string, up bool, b []byte)
}

// Proxy forwards TCP connections to a target.
type Proxy struct {
	cfg Config
	ln  net.Listener
	wg  sync.WaitGroup

	mu     sync.Mutex
	rnd    *rand.Rand
	now    Fault
	from   []string // client IP addresses that the fault applies to; empty means all
	conns  map[*conn]struct{}
	fired  map[string]uint64
	closed bool
	gone   chan struct{} // closed by Close
	change chan struct{} // closed and replaced at each Set
}

// Start starts a proxy.
func Start(cfg Config) (*Proxy, error) {
	ln, err := net.Listen("tcp", cfg.Listen)
	if err != nil {
		return nil, fmt.Errorf("proxy to %s: %w", cfg.Target, err)
	}
	p := &Proxy{cfg: cfg, ln: ln, rnd: rand.New(rand.NewPCG(cfg.Seed, 7)), conns: map[*conn]struct{}{}, fired: map[string]uint64{},
		gone: make(chan struct{}), change: make(chan struct{})}
	p.wg.Go(p.accept)
	return p, nil
}

// Addr returns the proxy's listen address.
func (p *Proxy) Addr() string { return p.ln.Addr().String() }

// Set replaces the current fault with f. It applies to clients with the given IP addresses, or to
// all clients if from is empty.
func (p *Proxy) Set(f Fault, from ...string) {
	p.mu.Lock()
	p.now, p.from = f, from
	close(p.change)
	p.change = make(chan struct{})
	var end []*conn
	for c := range p.conns {
		f := p.faultLocked(c.caller)
		if c.lossy.Load() && !f.Up.Drop && !f.Down.Drop {
			end = append(end, c)
		}
		if f.Refuse {
			p.fired["refused"]++
			end = append(end, c)
		}
		if f.HalfOpen && c.target != nil && !c.half.Swap(true) {
			p.fired["half open"]++
			reset(c.target)
		}
	}
	p.mu.Unlock()
	for _, c := range end {
		c.reset()
	}
}

// Clear removes all faults.
func (p *Proxy) Clear() { p.Set(Fault{}) }

// Fired returns the number of faults injected into connections and chunks, by kind.
func (p *Proxy) Fired() map[string]uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return maps.Clone(p.fired)
}

// Open returns the number of connections.
func (p *Proxy) Open() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.conns)
}

// Close stops the proxy and resets its connections.
func (p *Proxy) Close() error {
	p.mu.Lock()
	if p.closed {
		p.mu.Unlock()
		return nil
	}
	p.closed = true
	close(p.gone)
	conns := maps.Clone(p.conns)
	p.mu.Unlock()
	err := p.ln.Close()
	for c := range conns {
		c.reset()
	}
	p.wg.Wait()
	return err
}

func (p *Proxy) accept() {
	for {
		in, err := p.ln.Accept()
		if err != nil {
			return
		}
		p.wg.Go(func() { p.serve(in) })
	}
}

// faultLocked returns the current fault for a client. The caller must hold p.mu.
func (p *Proxy) faultLocked(caller string) Fault {
	if len(p.from) > 0 && !slices.Contains(p.from, caller) {
		return Fault{}
	}
	return p.now
}

// fault returns the current fault for a client and a channel that is closed when the fault may have
// changed.
func (p *Proxy) fault(caller string) (Fault, <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.faultLocked(caller), p.change
}

// held blocks while the client's fault is Hold. It returns false if the connection closes first.
func (p *Proxy) held(c *conn) (Fault, bool) {
	noted := false
	for {
		f, change := p.fault(c.caller)
		if !f.Hold {
			return f, true
		}
		if !noted {
			p.happened("held")
			noted = true
		}
		select {
		case <-change:
		case <-c.over:
			return f, false
		}
	}
}

func (p *Proxy) happened(kind string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.fired[kind]++
}

// roll returns true with the given probability, together with a random position in [0, n).
func (p *Proxy) roll(kind string, odds float64, n int) (where int, yes bool) {
	if odds <= 0 || n <= 0 {
		return 0, false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.rnd.Float64() >= odds {
		return 0, false
	}
	p.fired[kind]++
	return p.rnd.IntN(n), true
}

// serve proxies one connection until it closes.
func (p *Proxy) serve(in net.Conn) {
	c := &conn{p: p, in: in, caller: hostOf(in), over: make(chan struct{})}
	p.mu.Lock()
	f := p.faultLocked(c.caller)
	if p.closed || f.Refuse {
		if f.Refuse {
			p.fired["refused"]++
		}
		p.mu.Unlock()
		reset(in)
		return
	}
	p.conns[c] = struct{}{}
	p.mu.Unlock()
	defer func() {
		c.reset()
		p.mu.Lock()
		defer p.mu.Unlock()
		delete(p.conns, c)
	}()
	if _, ok := p.held(c); !ok {
		return
	}
	d := net.Dialer{Timeout: cmp.Or(p.cfg.DialTimeout, defaultDialTimeout)}
	if p.cfg.Source != "" {
		d.LocalAddr = &net.TCPAddr{IP: net.ParseIP(p.cfg.Source)}
	}
	target := p.cfg.Target
	if p.cfg.Route != nil {
		target = p.cfg.Route()
	}
	out, err := d.Dial("tcp", target)
	if err != nil {
		return
	}
	p.mu.Lock()
	c.target = out
	p.mu.Unlock()
	select {
	case <-c.over:
		reset(out)
		return
	default:
	}
	var legs sync.WaitGroup
	legs.Go(func() { c.carry(in, out, true) })
	legs.Go(func() { c.carry(out, in, false) })
	legs.Wait()
}

// conn is one client connection.
type conn struct {
	p      *Proxy
	in     net.Conn
	target net.Conn // guarded by the proxy's mutex until it is set
	caller string   // IP address

	lossy atomic.Bool // bytes were dropped
	half  atomic.Bool // only the client side is still open
	once  sync.Once
	over  chan struct{}
}

// reset aborts both sides of the connection.
func (c *conn) reset() {
	c.once.Do(func() {
		close(c.over)
		reset(c.in)
		c.p.mu.Lock()
		target := c.target
		c.p.mu.Unlock()
		if target != nil {
			reset(target)
		}
	})
}

func reset(c net.Conn) {
	if tcp, ok := c.(*net.TCPConn); ok {
		_ = tcp.SetLinger(0) // fails only if already closed
	}
	_ = c.Close()
}

func hostOf(c net.Conn) string {
	host, _, err := net.SplitHostPort(c.RemoteAddr().String())
	if err != nil {
		return c.RemoteAddr().String()
	}
	return host
}
