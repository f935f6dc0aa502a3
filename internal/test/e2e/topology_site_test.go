//go:build e2e

package e2e

import (
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/dnstest"
)

const (
	siteDomain = ".coordd.test"
	// outsideHost reaches the nodes only through the proxies.
	outsideHost = "outside"

	// These addresses belong to the router.
	nameServerIP = "10.77.0.1"
	nginxIP      = "10.77.0.2"
	haproxyIP    = "10.77.0.3"
	serviceIP    = "10.77.0.4"
)

// topologySite is a cluster with TLS, in which each node has its own host, and the ways to reach it.
type topologySite struct {
	t       *testing.T
	network *fabric
	cluster *cluster // its nodes are the current members
	spares  []*node
	proxies []*siteProxy
	service *simulatedService

	mu      sync.Mutex
	records map[string][]string // of the name server
}

// topology is a way to reach the cluster.
type topology struct {
	name     string
	natsURLs string
	httpURLs []string
	wrap     []string
}

func newTopologySite(t *testing.T, binary string) *topologySite {
	testenv.Must(t, unix.Mount("tmpfs", "/run", "tmpfs", 0, "")) // for the names of network namespaces
	testenv.Must(t, os.WriteFile("/proc/sys/net/ipv4/ip_forward", []byte("1"), 0o644))
	for _, ip := range []string{nameServerIP, nginxIP, haproxyIP, serviceIP} {
		must(t, "ip", "addr", "add", ip+"/32", "dev", "lo")
	}
	hosts := []string{"n1", "n2", "n3", "n4", "n5", "n6"}
	s := &topologySite{
		t:       t,
		network: newFabric(t, append(hosts, outsideHost)...),
		cluster: clusterOf(t, testenv.Production(t), binary),
		records: map[string][]string{"nginx": {nginxIP}, "haproxy": {haproxyIP}, "service": {serviceIP}},
	}
	for _, host := range hosts {
		s.records[host] = []string{s.network.addr(host)}
		s.network.base = append(s.network.base, cut{from: outsideHost, to: host})
		s.addNode(host)
	}
	s.network.cuts()
	s.serveNames()
	s.cluster.EndWith(t)
	s.spares = s.cluster.Members[3:]
	s.cluster.Members = slices.Clone(s.cluster.Members[:3])

	s.cluster.Configure("--peers", s.cluster.Peers())
	s.service = startSimulatedService(t, serviceIP, s.cluster.Profile)
	s.start(s.cluster.Members...)
	pki := s.issueProxyCertificate()
	s.proxies = []*siteProxy{newSiteProxy(t, tlsConfigs[0], nginxIP, pki), newSiteProxy(t, tlsConfigs[1], haproxyIP, pki)}
	s.publish(s.cluster.Members)
	return s
}

func siteAddress(name string, port int) string { return fmt.Sprintf("%s%s:%d", name, siteDomain, port) }

func (s *topologySite) addNode(name string) {
	p := s.cluster.Profile.At(name + siteDomain)
	cert, key, err := p.Issue(name, "*"+siteDomain, p.Host, "coordd.internal")
	testenv.Must(s.t, err)
	nd := s.network.addNode(s.cluster, p, name, filepath.Join(s.t.TempDir(), "data"))
	nd.Route = "" // the default routes follow the membership
	nd.Set("--node-tls-cert", cert)
	nd.Set("--node-tls-key", key)
	nd.Set("--peer-advertise", nd.PeerAddress())
	nd.Configure(testenv.ChartTimeouts...)
}

// issueProxyCertificate returns a directory with the files that the shipped configurations name.
func (s *topologySite) issueProxyCertificate() string {
	p := s.cluster.Profile
	cert, key, err := p.Issue("proxy", "*"+siteDomain)
	testenv.Must(s.t, err)
	dir := s.t.TempDir()
	for name, parts := range map[string][]string{
		"ca.crt": {p.CA}, "proxy.crt": {cert}, "proxy.key": {key}, "proxy.pem": {cert, key},
	} {
		var text []byte
		for _, part := range parts {
			pem, err := os.ReadFile(part)
			testenv.Must(s.t, err)
			text = append(text, pem...)
		}
		testenv.Must(s.t, os.WriteFile(filepath.Join(dir, name), text, 0o600))
	}
	return dir
}

// serveNames replaces the name server in the test's own mount namespace.
func (s *topologySite) serveNames() {
	dnstest.Serve(s.t, netip.MustParseAddr(nameServerIP), func(_ netip.Addr, name string) ([]string, bool) {
		s.mu.Lock()
		defer s.mu.Unlock()
		return s.records[strings.TrimSuffix(name, siteDomain)], false
	})
	const target = "/etc/resolv.conf"
	file := filepath.Join(s.t.TempDir(), "resolv.conf")
	testenv.Must(s.t, os.WriteFile(file, []byte("nameserver "+nameServerIP+"\n"), 0o644))
	testenv.Must(s.t, unix.Mount(file, target, "", unix.MS_BIND, ""))
	s.t.Cleanup(func() { testenv.Must(s.t, unix.Unmount(target, unix.MNT_DETACH)) })
}

// publish points the names and the proxies at three nodes.
func (s *topologySite) publish(nodes []*node) {
	var ips []string
	for _, nd := range nodes {
		ips = append(ips, s.network.addr(nd.Name))
	}
	s.mu.Lock()
	s.records["all"] = ips
	for i, ip := range ips {
		s.records[fmt.Sprint("member", i+1)] = []string{ip}
	}
	s.mu.Unlock()
	for _, p := range s.proxies {
		p.load(ips)
	}
}

func (s *topologySite) topologies() []topology {
	named := func(name string, httpPort int, hosts ...string) topology {
		var natsURLs, httpURLs []string
		for _, host := range hosts {
			natsURLs = append(natsURLs, "tls://"+siteAddress(host, portNATS))
			httpURLs = append(httpURLs, "https://"+siteAddress(host, httpPort))
		}
		return topology{name: name, natsURLs: strings.Join(natsURLs, ","), httpURLs: httpURLs}
	}
	all := []topology{
		named("url-list", portHTTP, "member1", "member2", "member3"),
		named("dns-name", portHTTP, "all"),
		named("service", portHTTP, "service"),
	}
	for _, p := range s.proxies {
		// A Go client would otherwise bypass the proxy, and connect to the leader.
		behindProxy := named(p.config.program, portHTTPS, p.config.program)
		behindProxy.wrap = []string{"ip", "netns", "exec", outsideHost}
		all = append(all, behindProxy)
	}
	return all
}

func (s *topologySite) operatorURLs() string { return s.topologies()[0].natsURLs }

// start starts nodes as pods of the Service, and waits until they are ready.
func (s *topologySite) start(nodes ...*node) {
	for _, nd := range nodes {
		testenv.Must(s.t, nd.Launch())
		s.service.addPod(s.network.addr(nd.Name))
	}
	s.waitReady(nodes...)
}

func (s *topologySite) waitReady(nodes ...*node) {
	for _, nd := range nodes {
		ip := s.network.addr(nd.Name)
		testenv.Eventually(s.t, nd.Name+" to be a ready endpoint", func() bool {
			return s.service.isEndpoint(ip) && s.service.podIsReady(s.t.Context(), ip)
		})
	}
}

// isolate cuts a node off from the other members. Clients and proxies still reach the node.
func (s *topologySite) isolate(nd *node) {
	var cuts []cut
	for _, other := range s.cluster.Others(nd) {
		cuts = append(cuts, both(nd.Name, other.Name)...)
	}
	s.network.cuts(cuts...)
}

// replace adds a member on a new host, and retires the old member and its host.
func (s *topologySite) replace(old *node) {
	c := s.cluster
	spare := s.spares[0]
	s.spares = s.spares[1:]
	var peers []string
	for _, nd := range c.Members {
		peers = append(peers, nd.PeerAddress())
	}
	spare.JoinAt(peers...)
	s.start(spare)
	c.Members[slices.Index(c.Members, old)] = spare
	s.publish(c.Members)

	c.must(c.operate("member", "remove", old.Name))
	pause(s.t.Context(), removedNodeRuns)
	s.service.deletePod(s.network.addr(old.Name))
	old.Terminate(s.t)
	s.network.unplug(old.Name)
}
