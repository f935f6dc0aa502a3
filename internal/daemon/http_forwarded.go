package daemon

import (
	"net/http"
	"net/netip"
	"slices"
	"strings"
)

// trustedProxies are the networks of --http-trusted-proxies.
type trustedProxies []netip.Prefix

func (t trustedProxies) contains(addr netip.Addr) bool {
	return slices.ContainsFunc(t, func(p netip.Prefix) bool { return p.Contains(addr.Unmap().WithZone("")) })
}

// forwarded reports whether a trusted proxy sent the request on behalf of a client.
func (t trustedProxies) forwarded(r *http.Request) bool {
	return len(t) > 0 && len(r.Header["X-Forwarded-For"]) > 0 && t.sent(r)
}

// sent reports whether the request's connection comes from a trusted proxy's address.
func (t trustedProxies) sent(r *http.Request) bool {
	peer, err := netip.ParseAddrPort(r.RemoteAddr)
	return err == nil && t.contains(peer.Addr())
}

// hasForwardingHeader reports whether a request has one of the headers in which proxies name their
// callers.
func hasForwardingHeader(r *http.Request) bool {
	return r.Header["X-Forwarded-For"] != nil || r.Header["Forwarded"] != nil || r.Header["X-Real-Ip"] != nil
}

// resolve returns the request with the client's address in RemoteAddr. Each proxy appends its
// peer's address to X-Forwarded-For, but the client can forge earlier entries. The client address
// is therefore the last entry that is not a trusted proxy.
func (t trustedProxies) resolve(r *http.Request) *http.Request {
	if len(t) == 0 {
		return r
	}
	peer, err := netip.ParseAddrPort(r.RemoteAddr)
	if err != nil {
		return r
	}
	client := peer.Addr()
	for _, hop := range slices.Backward(strings.Split(strings.Join(r.Header.Values("X-Forwarded-For"), ","), ",")) {
		addr, ok := parseHop(strings.TrimSpace(hop))
		if !ok || !t.contains(client) {
			break
		}
		client = addr
	}
	if client == peer.Addr() {
		return r
	}
	resolved := *r
	resolved.RemoteAddr = netip.AddrPortFrom(client.Unmap(), 0).String()
	return &resolved
}

// parseHop parses an address of X-Forwarded-For. Some load balancers add the port.
func parseHop(text string) (netip.Addr, bool) {
	if withPort, err := netip.ParseAddrPort(text); err == nil {
		return withPort.Addr().WithZone(""), true
	}
	addr, err := netip.ParseAddr(text)
	return addr.WithZone(""), err == nil
}
