package config

import (
	"net/netip"
	"runtime"
	"slices"

	peerhttp "github.com/coordd/coordd/pkg/transport/http"
	"github.com/coordd/coordd/pkg/transport/udp"
)

// PeerTransports are the values of PeerTransport.
var PeerTransports = []string{"tcp", udp.Name, peerhttp.Name}

// DefaultUDPLocal is the default of UDPLocal: the address of the listener.
const DefaultUDPLocal = "0.0.0.0:0"

// completePeerTransport checks what the members' messages travel by.
func (c *Config) completePeerTransport() error {
	orDefault(&c.PeerTransport, "tcp")
	orDefault(&c.UDPDatagramSize, udp.DefaultDatagramSize)
	orDefault(&c.UDPLocal, DefaultUDPLocal)
	switch err := c.completePeerHTTP(); {
	case !slices.Contains(PeerTransports, c.PeerTransport):
		return Errorf("peer-transport", "%q is none of tcp, udp and http", c.PeerTransport)
	case err != nil:
		return err
	case c.PeerTransport != udp.Name:
		return c.rejectUDPSettings()
	case c.UDPDatagramSize < udp.MinDatagramSize || c.UDPDatagramSize > udp.MaxDatagramSize:
		return Errorf("udp-datagram-size", "%d is not between %d and %d; leave it at %d, larger ones are tried by themselves",
			c.UDPDatagramSize, udp.MinDatagramSize, udp.MaxDatagramSize, udp.DefaultDatagramSize)
	case c.UDPClientBacklog < 0 || c.UDPClientBacklog > 1024:
		return Errorf("udp-client-backlog", "%d is not between 1 and 1024", c.UDPClientBacklog)
	}
	orDefault(&c.UDPClientBacklog, min(runtime.NumCPU(), 1024))
	local, err := netip.ParseAddrPort(c.UDPLocal)
	if err != nil {
		return Errorf("udp-local", "%q is not an IP address and a port like %s", c.UDPLocal, DefaultUDPLocal)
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
		return Errorf("http-version", "%w", err)
	case c.HTTPKeepAlive < 0:
		return Errorf("http-keepalive", "%s is negative", c.HTTPKeepAlive)
	case other && c.HTTPVersion != string(peerhttp.Auto):
		return Errorf("http-version", elsewhere)
	case other && kept:
		return Errorf("http-keepalive", elsewhere)
	case other && c.HTTPConnectionPerRequest:
		return Errorf("http-connection-per-request", elsewhere)
	case kept && c.HTTPConnectionPerRequest:
		return Errorf("http-keepalive", "no connection is kept with --http-connection-per-request")
	}
	return nil
}

// rejectUDPSettings rejects UDP settings when another transport is selected.
func (c *Config) rejectUDPSettings() error {
	for setting, set := range map[string]bool{"udp-datagram-size": c.UDPDatagramSize != udp.DefaultDatagramSize,
		"udp-client-backlog": c.UDPClientBacklog != 0, "udp-local": c.UDPLocal != DefaultUDPLocal} {
		if set {
			return Errorf(setting, "is for --peer-transport udp")
		}
	}
	return nil
}
