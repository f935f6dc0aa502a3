//go:build pods && linux

package helmtest

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/coordd/coordd/internal/test/testenv/dnstest"
)

const (
	nameServer = "10.244.0.1" // the address of the bridge
	// dnsCacheTTL is how long a pod keeps receiving the same response, as from the cache of CoreDNS.
	dnsCacheTTL = 5 * time.Second
	// nodeDomain is the search domain that pods inherit from their node. Its wildcard record has
	// wildcardAddress, which drops all packets.
	nodeDomain      = "corp.test"
	wildcardAddress = "10.244.254.1"
)

// zone maps fully qualified names, without the final dot, to their addresses.
type zone map[string][]string

// dnsQuery identifies a pod's cached response.
type dnsQuery struct{ client, name string }

type dnsResponse struct {
	addresses []string
	expires   time.Time
}

func (p *pod) dnsDir() string { return filepath.Join(p.dir, "dns") }

// writeResolverFiles writes what a kubelet does. A pod therefore always resolves its own name.
func (p *pod) writeResolverFiles() error {
	resolvConf := fmt.Sprintf("nameserver %s\nsearch %s.svc.cluster.local svc.cluster.local cluster.local %s\noptions ndots:5\n",
		nameServer, p.Namespace, nodeDomain)
	names := cmp.Or(p.Spec.Hostname, p.Name)
	if p.Spec.Subdomain != "" {
		names = fmt.Sprintf("%[1]s.%[2]s.%[3]s.svc.cluster.local %[1]s", names, p.Spec.Subdomain, p.Namespace)
	}
	hosts := fmt.Sprintf("127.0.0.1 localhost\n%s %s\n", p.Status.PodIP, names)
	return errors.Join(os.MkdirAll(p.dnsDir(), 0o755),
		os.WriteFile(filepath.Join(p.dnsDir(), "resolv.conf"), []byte(resolvConf), 0o644),
		os.WriteFile(filepath.Join(p.dnsDir(), "hosts"), []byte(hosts), 0o644))
}

// startDNS runs the pods' name server until the test ends. The test fails if a pod's query needs a
// name server outside the cluster, unless the test also runs a released image.
func (k *cluster) startDNS() {
	k.t.Cleanup(func() {
		if os.Getenv(envReleasedImage) == "" && len(k.outsideQueries) > 0 {
			k.t.Errorf("the pods looked up %q, want no query outside the cluster", slices.Sorted(maps.Keys(k.outsideQueries)))
		}
	})
	k.outsideQueries = map[string]bool{}
	cache := map[dnsQuery]dnsResponse{}
	dnstest.Serve(k.t, netip.MustParseAddr(nameServer), func(client netip.Addr, name string) ([]string, bool) {
		return k.lookup(dnsQuery{client.String(), name}, cache)
	})
}

func (k *cluster) lookup(query dnsQuery, cache map[dnsQuery]dnsResponse) (addresses []string, failed bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.dnsFails {
		return nil, true
	}
	if !strings.HasSuffix(query.name, ".cluster.local") {
		k.outsideQueries[query.name] = true
		if strings.HasSuffix(query.name, "."+nodeDomain) && !k.noWildcard.Load() {
			addresses = []string{wildcardAddress}
		}
		return addresses, false
	}
	records, frozen := k.frozenHosts[query.client]
	if !frozen {
		records = k.hosts
	}
	if time.Now().After(cache[query].expires) {
		cache[query] = dnsResponse{records[query.name], time.Now().Add(dnsCacheTTL)}
	}
	return cache[query].addresses, false
}

func (k *cluster) setDNSDelay(d time.Duration) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.dnsDelay = d
}

// setDNSFails sets whether the name server responds to every query with SERVFAIL.
func (k *cluster) setDNSFails(fails bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.dnsFails = fails
}

// freezeDNS makes the running pods keep their current records. Later pods get new ones.
func (k *cluster) freezeDNS() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.frozenHosts = map[string]zone{}
	for _, p := range k.pods {
		k.frozenHosts[p.Status.PodIP] = k.hosts
	}
}

func (k *cluster) thawDNS() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.frozenHosts = nil
}
