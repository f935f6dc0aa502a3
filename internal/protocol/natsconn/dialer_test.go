package natsconn

import (
	"net/netip"
	"slices"
	"testing"
)

func TestDialerStartsAfterPreviousAddress(t *testing.T) {
	t.Parallel()
	addrs := []netip.Addr{netip.MustParseAddr("127.0.0.3"), netip.MustParseAddr("127.0.0.1"), netip.MustParseAddr("127.0.0.2")}
	for _, randomize := range []bool{false, true} {
		d := &Dialer{randomize: randomize}
		var used []netip.Addr
		for range addrs {
			first := d.order("name:4222", addrs)[0]
			if slices.Contains(used, first) {
				t.Fatalf("order with randomize=%v began with %v after %v, want another address", randomize, first, used)
			}
			used = append(used, first)
			d.dialed.Store("name:4222", first)
		}
	}
}
