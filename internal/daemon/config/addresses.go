package config

import (
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/coordd/coordd/internal/protocol/natsconn"
)

// ParsePeers parses name=host:port entries and returns them sorted by name.
func ParsePeers(list []string) ([]Peer, error) {
	var peers []Peer
	for _, s := range list {
		name, addr, ok := strings.Cut(strings.TrimSpace(s), "=")
		addr = lowerHost(addr)
		switch {
		case !ok, addr == "":
			return nil, Errorf("peers", "invalid entry %q: must be name=host:port, without spaces", s)
		case !validName.MatchString(name):
			return nil, Errorf("peers", "invalid member name %q: must be 1 to 64 characters from A-Z a-z 0-9 _ -", name)
		case slices.ContainsFunc(peers, func(p Peer) bool { return p.Name == name }):
			return nil, Errorf("peers", "member %q is listed twice", name)
		}
		if err := CheckAddress(addr, false); err != nil {
			return nil, Errorf("peers", "address of %q: %w", name, err)
		}
		if i := slices.IndexFunc(peers, func(p Peer) bool { return p.Address == addr }); i >= 0 {
			return nil, Errorf("peers", "members %q and %q have the same address %s", peers[i].Name, name, addr)
		}
		peers = append(peers, Peer{Name: name, Address: addr})
	}
	slices.SortFunc(peers, func(a, b Peer) int { return strings.Compare(a.Name, b.Name) })
	return peers, nil
}

// lowerHost normalizes the case of an address, because members compare their peer lists.
func lowerHost(addr string) string {
	if strings.Contains(addr, "%") { // IPv6 zones are case-sensitive
		return addr
	}
	return strings.ToLower(addr)
}

// CheckAddress validates a host:port address. Port 0 and an empty host are valid only for a listen
// address. Errors never include a password.
func CheckAddress(addr string, listen bool) error {
	host, port, err := net.SplitHostPort(addr)
	switch {
	case strings.Contains(addr, "@"):
		return fmt.Errorf("invalid address %q: must not contain credentials", natsconn.Redact(addr))
	case strings.Contains(addr, "://"):
		scheme, _, _ := strings.Cut(addr, "://")
		return fmt.Errorf("invalid address %q: must be host:port, without %s://", addr, scheme)
	case strings.ContainsAny(addr, ";|"):
		return fmt.Errorf("invalid address %q: separate addresses with commas or spaces, not ; or |", addr)
	case natsconn.IsBareIPv6(addr):
		return fmt.Errorf("invalid address %q: enclose an IPv6 address in brackets, as in [::1]:8410", addr)
	case err != nil:
		return fmt.Errorf("invalid address %q: must be host:port", addr)
	}
	n, err := strconv.ParseUint(port, 10, 16)
	if err != nil || (n == 0 && !listen) {
		return fmt.Errorf("invalid address %q: %q is not a valid port", addr, port)
	}
	if host == "" && !listen {
		return fmt.Errorf("invalid address %q: missing host", addr)
	}
	if strings.ContainsAny(host, " \t\r\n/=") {
		return fmt.Errorf("invalid address %q: %q is not a valid host", addr, host)
	}
	if natsconn.IsBrokenIP(host) {
		return fmt.Errorf("invalid address %q: %s is not a valid IP address", addr, host)
	}
	return nil
}

// IsLoopback reports whether addr is reachable only from the local host. The only host name that
// qualifies is localhost, because other names may resolve differently later.
func IsLoopback(addr string) bool {
	host, _, err := net.SplitHostPort(addr)
	return err == nil && natsconn.IsLoopback(host)
}

func (c *Config) completeAddresses() error {
	if me := c.Peer(c.Name); me != nil {
		orDefault(&c.PeerListen, me.Address)
		orDefault(&c.PeerAdvertise, me.Address)
		if c.PeerAdvertise != me.Address {
			return Errorf("peer-advertise", "%s does not match the address of %q in --peers (%s)",
				c.PeerAdvertise, c.Name, me.Address)
		}
	}
	orDefault(&c.PeerListen, DefaultPeerListen)
	orDefault(&c.PeerAdvertise, c.PeerListen)
	if c.NATSExternal != "" {
		if err := c.completeExternal(); err != nil {
			return err
		}
	} else {
		if !c.NATSLogin.isZero() {
			return Errorf("nats-external", "required by --nats-user, --nats-nkey, --nats-creds and --nats-ca, "+
				"which apply only to an external NATS server")
		}
		users, err := c.LoadAccess()
		if err != nil {
			return err
		}
		c.hasOperator = users != nil && users.Operator != nil
		if c.SubjectPrefix != "" {
			return Errorf("subject-prefix",
				"requires --nats-external: a prefix separates clusters that share an external NATS server")
		}
		if c.Embedded { // nats-server accepts routes only if it also listens for clients
			orDefault(&c.NATSListen, "127.0.0.1:0")
		}
		orDefault(&c.NATSListen, DefaultNATSListen)
		if err := c.completeRoutes(); err != nil {
			return err
		}
	}
	if !c.Embedded {
		orDefault(&c.HTTPListen, DefaultHTTPListen)
	}
	if err := c.completeAPI(); err != nil {
		return err
	}
	if err := c.completePeerTransport(); err != nil {
		return err
	}
	for _, l := range c.Listeners() {
		if err := CheckAddress(l.Addr, true); err != nil {
			return Errorf(l.Setting, "%w", err)
		}
	}
	if err := c.checkReachable(); err != nil {
		return err
	}
	for _, l := range c.Listeners() {
		if err := c.checkPublic(l); err != nil {
			return err
		}
	}
	if host, _, err := net.SplitHostPort(c.NATSAdvertise); err == nil &&
		(strings.Contains(host, "*") || net.ParseIP(host) != nil && net.ParseIP(host).IsUnspecified()) {
		return Errorf("nats-advertise", "invalid address %s: clients cannot connect to a wildcard address",
			c.NATSAdvertise)
	}
	for setting, addr := range map[string]string{
		"peer-advertise": c.PeerAdvertise,
		"http-advertise": c.HTTPAdvertise,
		"nats-advertise": c.NATSAdvertise,
	} {
		if addr == "" {
			continue
		}
		if err := CheckAddress(addr, setting == "peer-advertise" && addr == c.PeerListen); err != nil {
			return Errorf(setting, "%w", err)
		}
	}
	return c.checkDistinct()
}

// Listener is a listen address and the name of its setting.
type Listener struct{ Setting, Addr string }

// Overlaps reports whether two listeners need the same port of one IP address.
func (l Listener) Overlaps(other Listener) bool {
	_, port, _ := net.SplitHostPort(l.Addr)
	sameProtocol := (l.Setting == "udp-local") == (other.Setting == "udp-local")
	if !sameProtocol || port == "0" || !strings.HasSuffix(other.Addr, ":"+port) {
		return false
	}
	a, errA := net.ResolveTCPAddr("tcp", l.Addr)
	b, errB := net.ResolveTCPAddr("tcp", other.Addr)
	wildcard := func(ip net.IP) bool { return ip == nil || ip.IsUnspecified() }
	return errA == nil && errB == nil && (a.IP.Equal(b.IP) || wildcard(a.IP) || wildcard(b.IP))
}

// Listeners returns the node's TCP listeners.
func (c *Config) Listeners() []Listener {
	ls := []Listener{{"peer-listen", c.PeerListen}}
	if c.HTTPListen != "" {
		ls = append(ls, Listener{"http-listen", c.HTTPListen})
	}
	if c.NATSListen != "" {
		ls = append(ls, Listener{"nats-listen", c.NATSListen})
	}
	if c.NATSClusterListen != "" {
		ls = append(ls, Listener{"nats-cluster-listen", c.NATSClusterListen})
	}
	return ls
}

// checkDistinct rejects two listeners with the same address, so that the conflict is reported
// before a bind fails.
func (c *Config) checkDistinct() error {
	seen := make(map[string]string)
	for _, l := range c.Listeners() {
		if strings.HasSuffix(l.Addr, ":0") {
			continue
		}
		if other := seen[l.Addr]; other != "" {
			return Errorf(l.Setting, "address %s is already used by --%s", l.Addr, other)
		}
		seen[l.Addr] = l.Setting
	}
	return nil
}
