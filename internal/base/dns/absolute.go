package dns

import (
	"os"
	"slices"
	"strings"
	"sync"
)

var localServiceSuffix = sync.OnceValue(func() string {
	text, _ := os.ReadFile("/etc/resolv.conf") // without the file, the resolver has no search list
	return serviceSuffix(string(text))
})

// Absolute appends a dot to the full name of a Kubernetes pod or Service, which may have a port.
// A resolver would otherwise also try the name in the search domains of the pod's node, where a
// wildcard record or a failing name server determines the result. Other names are unchanged.
func Absolute(address string) string { return absolute(address, localServiceSuffix()) }

func absolute(address, suffix string) string {
	host, _, _ := strings.Cut(address, ":")
	if suffix == "" || !strings.HasSuffix(strings.ToLower(host), suffix) {
		return address
	}
	return host + "." + address[len(host):]
}

// serviceSuffix returns a suffix such as ".svc.cluster.local" if a kubelet wrote the search list in
// resolvConf, and otherwise "".
func serviceSuffix(resolvConf string) string {
	var search []string
	for line := range strings.Lines(strings.ToLower(resolvConf)) {
		if fields := strings.Fields(line); len(fields) > 0 && fields[0] == "search" {
			search = fields[1:]
		}
	}
	for _, domain := range search {
		if cluster, ok := strings.CutPrefix(domain, "svc."); ok && slices.Contains(search, cluster) {
			return "." + strings.TrimSuffix(domain, ".")
		}
	}
	return ""
}
