package config

import (
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"

	"github.com/coordd/coordd/internal/protocol/natsconn"
)

// localClusterPrefix is the address range of single-host clusters. If this node's host name
// resolves into the range, loopback addresses of other members are plausible too.
var localClusterPrefix = netip.MustParsePrefix("127.0.0.0/16")

// checkReachable rejects listen addresses that other members cannot reach. This is common because
// Debian and other distributions map the host name to a loopback address in /etc/hosts. A literal
// loopback address is assumed to be intentional, for example for a tunnel.
func (c *Config) checkReachable() error {
	hosts, _ := os.ReadFile("/etc/hosts") // if the file is unreadable, skip the host name checks
	return c.checkReachableWith(string(hosts))
}

func (c *Config) checkReachableWith(hosts string) error {
	others := slices.Clone(c.Join)
	for _, p := range c.Peers {
		if p.Name != c.Name {
			others = append(others, p.Address)
		}
	}
	for _, l := range c.Listeners() {
		host, port, err := net.SplitHostPort(l.Addr)
		if err != nil || natsconn.IsLoopback(host) {
			continue
		}
		ip := natsconn.InHosts(hosts, host)
		remoteHost := func(o string) bool { return isRemote(hosts, ip, o) }
		if !natsconn.IsLoopback(ip.String()) || !slices.ContainsFunc(others, remoteHost) {
			continue
		}
		// Local clients can still connect.
		if l.Setting == "nats-listen" || l.Setting == "http-listen" {
			c.Warnings = append(c.Warnings, fmt.Sprintf(
				"%s resolves to %s in /etc/hosts, so other hosts cannot reach --%s: use an IP address or fix /etc/hosts",
				host, ip, l.Setting))
			continue
		}
		return &Error{Err: fmt.Errorf("%s resolves to %s in /etc/hosts, so other members cannot reach this node: "+
			"use --%s 0.0.0.0:%s or fix /etc/hosts", host, ip, l.Setting, port)}
	}
	if !slices.ContainsFunc(others, func(o string) bool { return isRemote(hosts, netip.Addr{}, o) }) {
		return nil
	}
	for _, advertised := range []Listener{
		{"peer-advertise", c.PeerAdvertise},
		{"nats-advertise", c.NATSAdvertise},
		{"http-advertise", c.HTTPAdvertise},
	} {
		// A published container port is on the loopback address of the browser's host.
		published := advertised.Setting == "http-advertise" && c.HTTPListen != "" && !IsLoopback(c.HTTPListen)
		if IsLoopback(advertised.Addr) && !published {
			c.Warnings = append(c.Warnings, fmt.Sprintf(
				"this member advertises the loopback address %s: set --%s to an address that other hosts can reach",
				advertised.Addr, advertised.Setting))
		}
	}
	return nil
}

// isRemote reports whether member runs on another host, given that the local host name resolves to
// ip.
func isRemote(hosts string, ip netip.Addr, member string) bool {
	host, _, err := net.SplitHostPort(member)
	if err != nil {
		return isSRVName(member)
	}
	at, err := netip.ParseAddr(host)
	switch {
	case natsconn.IsLoopback(host) && err != nil: // localhost
		return false
	case err != nil:
		at = natsconn.InHosts(hosts, host)
	}
	return !natsconn.IsLoopback(at.String()) ||
		ip.IsValid() && at.Unmap().Is4() && !localClusterPrefix.Contains(at.Unmap())
}
