package tcp

import (
	"errors"
	"net"
	"net/netip"
	"syscall"
	"testing"
)

func TestDialIsRefusedOnlyIfEveryAddressRefuses(t *testing.T) {
	t.Parallel()
	v4, other, v6 := netip.MustParseAddr("127.0.0.1"), netip.MustParseAddr("127.0.0.2"), netip.IPv6Loopback()
	for _, test := range []struct {
		second    netip.Addr
		err, want error
	}{
		{other, syscall.ECONNREFUSED, syscall.ECONNREFUSED},
		{other, syscall.ETIMEDOUT, syscall.ETIMEDOUT},
		{other, syscall.ENETUNREACH, syscall.ENETUNREACH},
		{v6, syscall.ETIMEDOUT, syscall.ETIMEDOUT},
		{v6, syscall.EADDRNOTAVAIL, syscall.ECONNREFUSED},
	} {
		for _, addrs := range [][]netip.Addr{{v4, test.second}, {test.second, v4}} {
			_, err := dialAny(addrs, func(addr netip.Addr) (net.Conn, error) {
				if addr == v4 {
					return nil, syscall.ECONNREFUSED
				}
				return nil, test.err
			})
			if !errors.Is(err, test.want) {
				t.Errorf("dialing %v, of which %v fails with %q, returned %q, want %q", addrs, test.second, test.err, err, test.want)
			}
		}
	}
}
