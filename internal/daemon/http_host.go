package daemon

import (
	"cmp"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/internal/gateway"
)

// checkHost rejects requests whose Host header matches none of the addresses. This prevents DNS
// rebinding, in which a web page resolves its own name to this node and reads the responses as
// same-origin. TLS requests are exempt because the certificate prevents the attack, and requests
// without a host because browsers always send one. /livez and /readyz are always allowed.
func checkHost(next http.Handler, addresses ...string) http.Handler {
	names := []string{"", "localhost"}
	for _, a := range addresses {
		names = append(names, hostName(a))
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		host := hostName(r.Host)
		_, err := netip.ParseAddr(host)
		c, _ := r.Context().Value(connKey{}).(*optionalTLSConn)
		secure := c != nil && c.secure.Load() != nil
		isProbe := r.URL.Path == "/livez" || r.URL.Path == "/readyz"
		if err == nil || secure || slices.Contains(names, host) || isProbe {
			next.ServeHTTP(w, r)
			return
		}
		text := fmt.Sprintf("unrecognized host name %q: use the node's IP address", host)
		if address := advertiseFor(r.Host); config.CheckAddress(address, false) == nil {
			text += ", or start the node with --http-advertise " + address
		}
		if gateway.Serves(r) {
			gateway.Misdirected(w, text)
			return
		}
		http.Error(w, text, http.StatusMisdirectedRequest)
	})
}

// advertiseFor returns the --http-advertise value that would allow a Host header. The flag requires
// a port, but the header omits default ports.
func advertiseFor(header string) string {
	return net.JoinHostPort(hostName(header), cmp.Or((&url.URL{Host: header}).Port(), "80"))
}

// hostName returns the normalized host of an address, which may omit the port.
func hostName(address string) string {
	return strings.TrimSuffix(strings.ToLower((&url.URL{Host: address}).Hostname()), ".")
}
