package config

import (
	"net/netip"
	"runtime"
	"slices"

	peerhttp "github.com/coordd/coordd/pkg/transport/http"
	"github.com/coordd/coordd/pkg/transport/udp"
)

// PeerTransports lists the valid values of Config.PeerTransport.
var PeerTransports = []string{"tcp", udp.Name, peerhttp.Name}

// DefaultUDPLocal is the default of Config.UDPLocal. It selects the address of the peer listener.
const DefaultUDPLocal = "0.0.0.0:0"

// completePeerTransport fills in and validates the peer transport settings.
func (c *Config) completePeerTransport() error {
	orDefault(&c.PeerTransport, "tcp")
	orDefault(&c.UDPDatagramSize, udp.DefaultDatagramSize)
	orDefault(&c.UDPLocal, DefaultUDPLocal)
	switch err := c.completePeerHTTP(); {
	case !slices.Contains(PeerTransports, c.PeerTransport):
		return Errorf("peer-transport", "invalid value %q: must be one of tcp, udp, http", c.PeerTransport)
	case err != nil:
		return err
	case c.PeerTransport != udp.Name:
		return c.rejectUDPSettings()
	case c.UDPDatagramSize < udp.MinDatagramSize || c.UDPDatagramSize > udp.MaxDatagramSize:
		return Errorf("udp-datagram-size", "invalid value %d: must be between %d and %d; keep the default of %d, "+
			"because larger sizes are probed automatically",
			c.UDPDatagramSize, udp.MinDatagramSize, udp.MaxDatagramSize, udp.DefaultDatagramSize)
	case c.UDPClientBacklog < 0 || c.UDPClientBacklog > 1024:
		return Errorf("udp-client-backlog", "invalid value %d: must be between 1 and 1024", c.UDPClientBacklog)
	}
	orDefault(&c.UDPClientBacklog, min(runtime.NumCPU(), 1024))
	local, err := netip.ParseAddrPort(c.UDPLocal)
	if err != nil {
		return Errorf("udp-local", "invalid value %q: must be an IP address and port, such as %s",
			c.UDPLocal, DefaultUDPLocal)
	}
	if local.Port() == 0 && local.Addr().IsUnspecified() {
		return nil // same as the peer listener, which is validated separately
	}
	return c.checkPublic(Listener{"udp-local", c.UDPLocal})
}

// completePeerHTTP validates the HTTP transport settings, and rejects any that would have no
// effect.
func (c *Config) completePeerHTTP() error {
	orDefault(&c.HTTPVersion, string(peerhttp.Auto))
	orDefault(&c.HTTPKeepAlive, peerhttp.DefaultKeepAlive)
	const elsewhere = "requires --peer-transport http"
	other, kept := c.PeerTransport != peerhttp.Name, c.HTTPKeepAlive != peerhttp.DefaultKeepAlive
	switch err := peerhttp.Version(c.HTTPVersion).Check(); {
	case err != nil:
		return Errorf("http-version", "%w", err)
	case c.HTTPKeepAlive < 0:
		return Errorf("http-keepalive", "invalid value %s: must not be negative", c.HTTPKeepAlive)
	case other && c.HTTPVersion != string(peerhttp.Auto):
		return Errorf("http-version", elsewhere)
	case other && kept:
		return Errorf("http-keepalive", elsewhere)
	case other && c.HTTPConnectionPerRequest:
		return Errorf("http-connection-per-request", elsewhere)
	case kept && c.HTTPConnectionPerRequest:
		return Errorf("http-keepalive", "cannot be combined with --http-connection-per-request")
	}
	return nil
}

// rejectUDPSettings rejects UDP settings when another transport is selected.
func (c *Config) rejectUDPSettings() error {
	for setting, set := range map[string]bool{"udp-datagram-size": c.UDPDatagramSize != udp.DefaultDatagramSize,
		"udp-client-backlog": c.UDPClientBacklog != 0, "udp-local": c.UDPLocal != DefaultUDPLocal} {
		if set {
			return Errorf(setting, "requires --peer-transport udp")
		}
	}
	return nil
}
