package config

import (
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
)

// routePortOffset is the default distance from a member's peer port to its NATS route port. NATS
// uses the same offset between its client port (4222) and route port (6222).
const routePortOffset = 2000

// completeRoutes determines the route addresses of the members' NATS servers. Without
// --nats-routes, each server listens on its peer host at the peer port + 2000. The initial routes
// come from the addresses in --peers or --join; later routes follow the Raft configuration.
func (c *Config) completeRoutes() error {
	c.RoutesFollowMembers = len(c.NATSRoutes) == 0
	if len(c.Peers) == 0 && len(c.Join) == 0 {
		switch {
		case c.NATSClusterListen == "" && len(c.NATSRoutes) > 0:
			return Errorf("nats-routes", "requires --nats-cluster-listen or --peers")
		case c.NATSClusterListen == "":
			c.completeSingleNode()
			return nil
		}
		return c.checkRoutes()
	}
	if c.NATSClusterListen == "" {
		addr, err := RouteAddress(c.PeerAdvertise)
		if err != nil {
			return err
		}
		c.NATSClusterListen = addr
		if host, _, _ := net.SplitHostPort(c.PeerListen); host != "" {
			_, port, _ := net.SplitHostPort(addr)
			c.NATSClusterListen = net.JoinHostPort(host, port)
		}
	}
	if c.RoutesFollowMembers {
		others := c.JoinAddresses()
		for _, p := range c.Peers {
			if p.Name != c.Name && !slices.Contains(others, p.Address) {
				others = append(others, p.Address)
			}
		}
		var err error
		if c.NATSRoutes, err = RoutesTo(others); err != nil {
			return err
		}
	}
	return c.checkRoutes()
}

func (c *Config) checkRoutes() error {
	// A password may span several list items.
	if strings.Contains(strings.Join(c.NATSRoutes, ""), "@") {
		return Errorf("nats-routes", "routes must not contain credentials: use host:port,…")
	}
	c.NATSRoutes = slices.Clone(c.NATSRoutes) // other nodes may share the slice
	for i, r := range c.NATSRoutes {
		r = strings.TrimSpace(r)
		for _, scheme := range []string{"nats://", "nats-route://"} {
			r = strings.TrimPrefix(r, scheme)
		}
		if err := CheckAddress(strings.TrimSuffix(r, "/"), false); err != nil {
			return Errorf("nats-routes", "%w", err)
		}
		c.NATSRoutes[i] = strings.TrimSuffix(r, "/")
	}
	return nil
}

// RouteAddress returns the default NATS route address of the member with the peer address addr.
func RouteAddress(addr string) (string, error) {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return "", Errorf("peers", "invalid address %q", addr)
	}
	n, err := strconv.Atoi(port)
	if err != nil {
		return "", Errorf("peers", "invalid address %q", addr)
	}
	n += routePortOffset
	if n > 65535 {
		n -= 2 * routePortOffset
	}
	return net.JoinHostPort(host, strconv.Itoa(n)), nil
}

// completeSingleNode sets the default route address of a single node, so that the NATS servers of
// members that join later can find it. The operator did not request this listener, so it is skipped
// if the address is in use.
func (c *Config) completeSingleNode() {
	addr, err := RouteAddress(c.PeerListen)
	if err != nil {
		return // later validation reports the error
	}
	if _, port, _ := net.SplitHostPort(c.PeerListen); port == "0" {
		return // peers cannot derive the route port
	}
	for _, l := range c.Listeners() {
		if l.Addr == addr {
			return
		}
	}
	c.NATSClusterListen = addr
	c.RoutesOptional = true
}

// RoutesTo returns the [RouteAddress] of each peer address.
func RoutesTo(addresses []string) (routes []string, err error) {
	for _, a := range addresses {
		r, err := RouteAddress(a)
		if err != nil {
			return nil, fmt.Errorf("member address %q: %w", a, err)
		}
		routes = append(routes, r)
	}
	return routes, nil
}
