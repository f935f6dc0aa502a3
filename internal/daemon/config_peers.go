package daemon

import (
	"net/netip"
	"runtime"
	"slices"

	peerhttp "github.com/coordd/coordd/pkg/transport/http"
	"github.com/coordd/coordd/pkg/transport/udp"
)

// PeerTransports are the values of PeerTransport.
var PeerTransports = []string{"tcp", udp.Name, peerhttp.Name}

// anyLocal is the default of UDPLocal: the address of the listener.
const anyLocal = "0.0.0.0:0"

// completePeerTransport checks what the members' messages travel by.
func (c *Config) completePeerTransport() error {
	orDefault(&c.PeerTransport, "tcp")
	orDefault(&c.UDPDatagramSize, udp.DefaultDatagramSize)
	orDefault(&c.UDPLocal, anyLocal)
	switch err := c.completePeerHTTP(); {
	case !slices.Contains(PeerTransports, c.PeerTransport):
		return bad("peer-transport", "%q is none of tcp, udp and http", c.PeerTransport)
	case err != nil:
		return err
	case c.PeerTransport != udp.Name:
		return c.refuseDatagrams()
	case c.UDPDatagramSize < udp.MinDatagramSize || c.UDPDatagramSize > udp.MaxDatagramSize:
		return bad("udp-datagram-size", "%d is not between %d and %d; leave it at %d, larger ones are tried by themselves",
			c.UDPDatagramSize, udp.MinDatagramSize, udp.MaxDatagramSize, udp.DefaultDatagramSize)
	case c.UDPClientBacklog < 0 || c.UDPClientBacklog > 1024:
		return bad("udp-client-backlog", "%d is not between 1 and 1024", c.UDPClientBacklog)
	}
	orDefault(&c.UDPClientBacklog, min(runtime.NumCPU(), 1024))
	local, err := netip.ParseAddrPort(c.UDPLocal)
	if err != nil {
		return bad("udp-local", "%q is not an IP address and a port like %s", c.UDPLocal, anyLocal)
	}
	if local.Port() == 0 && local.Addr().IsUnspecified() {
		return nil // the listener's address, which was checked
	}
	return c.checkPublic(listen{"udp-local", c.UDPLocal})
}

// completePeerHTTP checks the settings of members over HTTP, and refuses those that would have no effect.
func (c *Config) completePeerHTTP() error {
	orDefault(&c.HTTPVersion, string(peerhttp.Auto))
	orDefault(&c.HTTPKeepAlive, peerhttp.DefaultKeepAlive)
	const elsewhere = "is for --peer-transport http"
	other, kept := c.PeerTransport != peerhttp.Name, c.HTTPKeepAlive != peerhttp.DefaultKeepAlive
	switch err := peerhttp.Version(c.HTTPVersion).Check(); {
	case err != nil:
		return bad("http-version", "%w", err)
	case c.HTTPKeepAlive < 0:
		return bad("http-keepalive", "%s is negative", c.HTTPKeepAlive)
	case other && c.HTTPVersion != string(peerhttp.Auto):
		return bad("http-version", elsewhere)
	case other && kept:
		return bad("http-keepalive", elsewhere)
	case other && c.HTTPConnectionPerRequest:
		return bad("http-connection-per-request", elsewhere)
	case kept && c.HTTPConnectionPerRequest:
		return bad("http-keepalive", "no connection is kept with --http-connection-per-request")
	}
	return nil
}

// refuseDatagrams refuses settings of datagrams where there are none.
func (c *Config) refuseDatagrams() error {
	for setting, set := range map[string]bool{"udp-datagram-size": c.UDPDatagramSize != udp.DefaultDatagramSize,
		"udp-client-backlog": c.UDPClientBacklog != 0, "udp-local": c.UDPLocal != anyLocal} {
		if set {
			return bad(setting, "is for --peer-transport udp")
		}
	}
	return nil
}
