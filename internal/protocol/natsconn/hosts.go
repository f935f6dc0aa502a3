package natsconn

import (
	"net/netip"
	"strings"
)

// InHosts looks up name in hosts, the contents of /etc/hosts. Like net.Listen, it prefers the first
// IPv4 address, and falls back to the first address. It returns the zero Addr if name is not
// listed.
func InHosts(hosts, name string) (found netip.Addr) {
	name = strings.TrimSuffix(name, ".")
	for line := range strings.Lines(hosts) {
		line, _, _ = strings.Cut(line, "#")
		fields := strings.Fields(line)
		for i, f := range fields {
			if i == 0 || !strings.EqualFold(strings.TrimSuffix(f, "."), name) {
				continue
			}
			ip, err := netip.ParseAddr(fields[0])
			if err == nil && (!found.IsValid() || !found.Is4() && ip.Unmap().Is4()) {
				found = ip.Unmap()
			}
		}
	}
	return found
}
