package natsconn

import (
	"net/netip"
	"regexp"
	"strings"
)

var bareIPv6 = regexp.MustCompile(`^[0-9A-Fa-f]*:[0-9A-Fa-f]*:[0-9A-Fa-f:.]*(%[0-9A-Za-z_.-]+(:[0-9]+)?)?$`)

var hexNumber = regexp.MustCompile(`^0[xX][0-9A-Fa-f]*$`)

// IsBareIPv6 reports whether an IPv6 address, with a port or not, lacks the brackets that tell the two apart.
func IsBareIPv6(address string) bool { return bareIPv6.MatchString(address) }

// IsLoopback reports whether a host, without a port or brackets, is this machine by its loopback.
func IsLoopback(host string) bool {
	if strings.EqualFold(strings.TrimSuffix(host, "."), "localhost") {
		return true
	}
	ip, err := netip.ParseAddr(host)
	return err == nil && ip.Unmap().IsLoopback()
}

// IsBrokenIP reports whether a host was meant as an IP address and is none, such as 10.0.0.256, 10.0.0, 010.0.0.1 or 0x0a000001. A name does not
// end with a number, and a system that is asked for one may take it for an address that nobody meant.
func IsBrokenIP(host string) bool {
	host = strings.TrimSuffix(host, ".")
	last := host[strings.LastIndexByte(host, '.')+1:]
	if last == "" || strings.Trim(last, "0123456789") != "" && !hexNumber.MatchString(last) {
		return false
	}
	_, err := netip.ParseAddr(host)
	return err != nil
}
