package natsconn

import (
	"net/netip"
	"strings"
)

// InHosts is the address at which a listener of this name is by the text of /etc/hosts: the first one of IPv4, as with net.Listen, else the
// first. It is not valid where the name does not stand there.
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
