package proxy

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"net/netip"
	"sync"
	"time"
)

// Datagrams is what is done to the datagrams of one direction. Odds are by datagram, from 0 to 1.
type Datagrams struct {
	Lose    float64
	Repeat  float64 // it is carried twice
	Corrupt float64 // a bit of it is changed
	// Overtake: up to overtakers later datagrams are carried before it, or as many as come within overtakePause.
	Overtake float64
}

const (
	overtakers    = 4
	overtakePause = 5 * time.Millisecond
	// datagramBytes is the largest datagram of UDP.
	datagramBytes = 1 << 16
	socketBuffer  = 4 << 20
	// maxCallers is for how many callers there are sockets; datagrams of others are lost.
	maxCallers = 64
)

// DatagramProxy carries datagrams to one target, and those that come back to the caller whose datagrams it carried.
type DatagramProxy struct {
	cfg    Config
	target netip.AddrPort
	socket *net.UDPConn // towards the callers
	wg     sync.WaitGroup

	mu       sync.Mutex
	up, down *lane
	callers  map[netip.AddrPort]*net.UDPConn // the sockets towards the target
	fired    map[string]uint64
	closed   bool
}

// lane is one direction, of all callers together.
type lane struct {
	name    string
	faults  Datagrams
	rnd     *rand.Rand
	waiting []overtaken
}

// overtaken is a datagram that waits until others were carried.
type overtaken struct {
	carry func()
	after int // so many more
	due   time.Time
}

// StartDatagrams starts a proxy for datagrams. Config.Source is not looked at.
func StartDatagrams(cfg Config) (*DatagramProxy, error) {
	target, err := netip.ParseAddrPort(cfg.Target)
	if err != nil {
		return nil, fmt.Errorf("datagram proxy: %w", err)
	}
	local, err := netip.ParseAddrPort(cfg.Listen)
	if err != nil {
		return nil, fmt.Errorf("datagram proxy: %w", err)
	}
	socket, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(local))
	if err != nil {
		return nil, fmt.Errorf("datagram proxy to %s: %w", cfg.Target, err)
	}
	_ = socket.SetReadBuffer(socketBuffer) // with less, more is lost than was asked for
	p := &DatagramProxy{cfg: cfg, target: target, socket: socket, callers: map[netip.AddrPort]*net.UDPConn{}, fired: map[string]uint64{},
		up: &lane{name: "up", rnd: rand.New(rand.NewPCG(cfg.Seed, 8))}, down: &lane{name: "down", rnd: rand.New(rand.NewPCG(cfg.Seed, 9))}}
	p.wg.Go(p.readCallers)
	return p, nil
}

// Addr is where the proxy listens.
func (p *DatagramProxy) Addr() string { return p.socket.LocalAddr().String() }

// Set says what is done from now on to what goes to the target, and to what comes back.
func (p *DatagramProxy) Set(up, down Datagrams) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.up.faults, p.down.faults = up, down
}

// Fired returns how many datagrams went up and down, and how often each kind of fault happened to one.
func (p *DatagramProxy) Fired() map[string]uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return maps.Clone(p.fired)
}

// Close ends the proxy.
func (p *DatagramProxy) Close() error {
	p.mu.Lock()
	p.closed = true
	for _, c := range p.callers {
		c.Close()
	}
	p.up.waiting, p.down.waiting = nil, nil
	p.mu.Unlock()
	err := p.socket.Close()
	p.wg.Wait()
	return err
}

func (p *DatagramProxy) readCallers() {
	buf := make([]byte, datagramBytes)
	for {
		n, from, err := p.socket.ReadFromUDPAddrPort(buf)
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil {
			continue // a caller is gone
		}
		if to := p.towards(from); to != nil {
			p.pass(p.up, from, buf[:n], func(b []byte) { to.Write(b) }) // the target may be gone: the datagram is lost
		}
	}
}

// towards returns the socket on which a caller's datagrams go on; nil: there is none.
func (p *DatagramProxy) towards(caller netip.AddrPort) *net.UDPConn {
	p.mu.Lock()
	defer p.mu.Unlock()
	if to := p.callers[caller]; to != nil || p.closed || len(p.callers) >= maxCallers {
		return to
	}
	to, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(p.target))
	if err != nil {
		return nil
	}
	_ = to.SetReadBuffer(socketBuffer)
	p.callers[caller] = to
	p.wg.Go(func() { p.readTarget(to, caller) })
	return to
}

func (p *DatagramProxy) readTarget(from *net.UDPConn, caller netip.AddrPort) {
	buf := make([]byte, datagramBytes)
	for {
		n, err := from.Read(buf)
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil {
			continue // nobody listens there just now
		}
		p.pass(p.down, caller, buf[:n], func(b []byte) { p.socket.WriteToUDPAddrPort(b, caller) })
	}
}

// pass carries a datagram as the lane's faults have it.
func (p *DatagramProxy) pass(l *lane, caller netip.AddrPort, b []byte, carry func([]byte)) {
	if p.cfg.Tap != nil {
		p.cfg.Tap(caller.String(), l == p.up, b)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return
	}
	p.fired[l.name]++
	f := &l.faults
	if p.roll(l, "lost", f.Lose) {
		return
	}
	if len(b) > 0 && p.roll(l, "corrupted", f.Corrupt) {
		b[l.rnd.IntN(len(b))] ^= 1 << l.rnd.IntN(8)
	}
	times := 1
	if p.roll(l, "repeated", f.Repeat) {
		times = 2
	}
	if p.roll(l, "overtaken", f.Overtake) {
		late := append([]byte(nil), b...)
		l.waiting = append(l.waiting, overtaken{carry: func() {
			for range times {
				carry(late)
			}
		}, after: 1 + l.rnd.IntN(overtakers), due: time.Now().Add(overtakePause)})
		time.AfterFunc(overtakePause, func() {
			p.mu.Lock()
			defer p.mu.Unlock()
			l.release(time.Now(), 0)
		})
		return
	}
	for range times {
		carry(b)
	}
	l.release(time.Now(), 1)
}

// roll draws whether something with these odds happens now; p.mu is held.
func (p *DatagramProxy) roll(l *lane, kind string, odds float64) bool {
	if odds <= 0 || l.rnd.Float64() >= odds {
		return false
	}
	p.fired[kind]++
	return true
}

// release carries what has waited long enough, when so many others were carried.
func (l *lane) release(now time.Time, carried int) {
	left := l.waiting[:0]
	for _, w := range l.waiting {
		if w.after -= carried; w.after <= 0 || !now.Before(w.due) {
			w.carry()
		} else {
			left = append(left, w)
		}
	}
	clear(l.waiting[len(left):])
	l.waiting = left
}
