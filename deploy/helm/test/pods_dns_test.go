//go:build pods && linux

package helmtest

import (
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/dnstest"
)

const (
	nameServer = "10.244.0.1" // the address of the bridge
	// dnsCacheTTL is how long a pod keeps receiving the same response, as from the cache of CoreDNS.
	dnsCacheTTL = 5 * time.Second
)

// zone maps fully qualified names, without the final dot, to their addresses.
type zone map[string][]string

// dnsQuery identifies a pod's cached response.
type dnsQuery struct{ client, name string }

type dnsResponse struct {
	addresses []string
	expires   time.Time
}

func (k *cluster) dnsDir() string { return filepath.Join(k.dir, "dns") }

// startDNS writes the resolver files of the pods, and runs their name server until the test ends.
func (k *cluster) startDNS() {
	resolvConf := fmt.Sprintf("nameserver %s\nsearch %s.svc.cluster.local svc.cluster.local cluster.local\noptions ndots:5\n", nameServer, k.namespace)
	testenv.Must(k.t, os.MkdirAll(k.dnsDir(), 0o755))
	testenv.Must(k.t, os.WriteFile(filepath.Join(k.dnsDir(), "resolv.conf"), []byte(resolvConf), 0o644))
	testenv.Must(k.t, os.WriteFile(filepath.Join(k.dnsDir(), "hosts"), []byte("127.0.0.1 localhost\n"), 0o644))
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
