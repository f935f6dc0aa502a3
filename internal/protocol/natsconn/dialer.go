package natsconn

import (
	"context"
	"math/rand/v2"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/base/dns"
)

// slowLookupShare is the inverse of the share of the dial timeout after which a dial uses the
// previous addresses of a name.
const slowLookupShare = 4

// Dialer connects to the previous addresses of a server while lookups fail. It replaces the lookup
// of nats.go, which has no timeout. nats.go still verifies a certificate against the URL's name.
type Dialer struct {
	hosts     *dns.Hosts
	tcp       net.Dialer
	randomize bool
	timeout   atomic.Int64
	dialed    sync.Map // the netip.Addr of the last connection, by host and port
}

// RememberAddresses returns an option that installs a Dialer, unless the earlier options choose how
// to dial. The option must follow the options for the timeout and the handlers.
func RememberAddresses() nats.Option {
	hosts := dns.NewHosts(context.Background()) // the resolver's timeouts end the lookups
	return func(o *nats.Options) error {
		if o.InProcessServer != nil || o.CustomDialer != nil || o.Dialer != nil || o.SkipHostLookup { //nolint:staticcheck // callers may set Dialer
			return nil
		}
		d := &Dialer{hosts: hosts, randomize: !o.NoRandomize}
		d.SetTimeout(o.Timeout)
		if o.AllowMultipathTCP != nil {
			d.tcp.SetMultipathTCP(*o.AllowMultipathTCP)
		}
		o.CustomDialer = d
		o.SkipHostLookup = true
		o.ConnectedCB = d.resolvingServers(o.ConnectedCB)
		o.DiscoveredServersCB = d.resolvingServers(o.DiscoveredServersCB)
		return nil
	}
}

// resolvingServers returns a handler that resolves all known servers in the background and then
// calls next. A failover needs the addresses of servers that the client has never dialed.
func (d *Dialer) resolvingServers(next nats.ConnHandler) nats.ConnHandler {
	return func(nc *nats.Conn) {
		for _, server := range nc.Servers() {
			if u, err := url.Parse(server); err == nil && isName(u.Hostname()) {
				go d.hosts.Resolve(context.Background(), u.Hostname()) //nolint:errcheck // a dial retries and reports the error
			}
		}
		if next != nil {
			next(nc)
		}
	}
}

func isName(host string) bool {
	_, err := netip.ParseAddr(host)
	return err != nil && host != ""
}

// SetTimeout sets the limit for a lookup, and the limit for connecting to the resulting addresses.
// Zero means no limit.
func (d *Dialer) SetTimeout(timeout time.Duration) { d.timeout.Store(int64(timeout)) }

// Dial implements nats.CustomDialer.
func (d *Dialer) Dial(network, address string) (conn net.Conn, err error) {
	tcp := d.tcp
	tcp.Timeout = time.Duration(d.timeout.Load())
	host, port, err := net.SplitHostPort(address)
	if err != nil || !isName(host) {
		return tcp.Dial(network, address)
	}
	addrs, err := d.resolve(host, tcp.Timeout)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: network, Err: err}
	}
	addrs = d.order(address, addrs)
	tcp.Timeout /= time.Duration(len(addrs))
	for _, addr := range addrs {
		conn, err = tcp.Dial(network, net.JoinHostPort(addr.Unmap().String(), port))
		if err == nil {
			d.dialed.Store(address, addr)
			break
		}
	}
	return conn, err
}

// order moves the address of the previous connection, and those before it, to the end. A frozen or
// isolated server still accepts connections.
func (d *Dialer) order(server string, addrs []netip.Addr) []netip.Addr {
	first := 0
	if d.randomize {
		addrs = slices.SortedFunc(slices.Values(addrs), netip.Addr.Compare) // DNS may rotate them
		first = rand.N(len(addrs))
	}
	if previous, ok := d.dialed.Load(server); ok {
		if i := slices.Index(addrs, previous.(netip.Addr)); i >= 0 {
			first = i + 1
		}
	}
	return slices.Concat(addrs[first:], addrs[:first])
}

// resolve returns at least one address, or an error.
func (d *Dialer) resolve(host string, timeout time.Duration) ([]netip.Addr, error) {
	if timeout == 0 {
		return d.hosts.ResolveOrCached(context.Background(), host, nats.DefaultTimeout/slowLookupShare)
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return d.hosts.ResolveOrCached(ctx, host, timeout/slowLookupShare)
}
