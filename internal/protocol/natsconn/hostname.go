package natsconn

import (
	"net/netip"
	"regexp"
	"strings"
)

var bareIPv6 = regexp.MustCompile(`^[0-9A-Fa-f]*:[0-9A-Fa-f]*:[0-9A-Fa-f:.]*(%[0-9A-Za-z_.-]+(:[0-9]+)?)?$`)

var hexNumber = regexp.MustCompile(`^0[xX][0-9A-Fa-f]*$`)

// IsBareIPv6 reports whether address is an IPv6 address, with or without a port, that lacks
// brackets.
func IsBareIPv6(address string) bool { return bareIPv6.MatchString(address) }

// IsLoopback reports whether host, which has no port or brackets, is localhost or a loopback
// address.
func IsLoopback(host string) bool {
	if strings.EqualFold(strings.TrimSuffix(host, "."), "localhost") {
		return true
	}
	ip, err := netip.ParseAddr(host)
	return err == nil && ip.Unmap().IsLoopback()
}

// IsBrokenIP reports whether host is a malformed IP address, such as 10.0.0.256, 10.0.0, 010.0.0.1
// or 0x0a000001. The last label of a host name is never numeric, and the system resolver might
// interpret such a host as an unintended address.
func IsBrokenIP(host string) bool {
	host = strings.TrimSuffix(host, ".")
	last := host[strings.LastIndexByte(host, '.')+1:]
	if last == "" || strings.Trim(last, "0123456789") != "" && !hexNumber.MatchString(last) {
		return false
	}
	_, err := netip.ParseAddr(host)
	return err != nil
}
