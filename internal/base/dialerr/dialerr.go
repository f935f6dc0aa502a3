package dialerr

import (
	"errors"
	"net"
	"net/netip"
	"slices"
	"syscall"
)

// localErrors are the results of a firewall, a security policy or exhausted resources.
var localErrors = []error{
	syscall.EACCES, syscall.EPERM, syscall.EMFILE, syscall.ENFILE, syscall.ENOBUFS, syscall.ENOMEM,
	syscall.EADDRNOTAVAIL, syscall.EAFNOSUPPORT, syscall.ENETDOWN,
}

// Local reports whether a connection attempt failed on this host, before any packet was sent.
func Local(err error) bool {
	if slices.ContainsFunc(localErrors, func(local error) bool { return errors.Is(err, local) }) {
		return true
	}
	var op *net.OpError
	if !errors.Is(err, syscall.ENETUNREACH) || !errors.As(err, &op) {
		return false
	}
	// A router reports a lost site with the same error as this host reports a missing route.
	remote, ok := op.Addr.(*net.TCPAddr)
	return ok && !hasRoute(remote)
}

// hasRoute connects a UDP socket, which consults the routing table and sends nothing.
func hasRoute(remote *net.TCPAddr) bool {
	conn, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(remote.AddrPort()))
	if err != nil {
		return false
	}
	conn.Close()
	return true
}

// LacksIPv6 reports whether the dial of addr failed as it does on a host without IPv6.
func LacksIPv6(addr netip.Addr, err error) bool {
	return addr.Unmap().Is6() && (errors.Is(err, syscall.EAFNOSUPPORT) || errors.Is(err, syscall.EADDRNOTAVAIL) ||
		errors.Is(err, syscall.ENETUNREACH))
}
