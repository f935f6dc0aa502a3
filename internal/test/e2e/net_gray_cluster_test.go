//go:build net

package e2e

import (
	"crypto/rand"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/dnstest"
)

// grayCluster is a cluster in the production profile, on a fabric with a name server. Each node has
// its own file system.
type grayCluster struct {
	*cluster
	f     *fabric
	disks *diskDelays
	undo  []func()
	// dnsFails makes the name server respond to nodes and clients with SERVFAIL.
	dnsFails atomic.Bool
}

func newGrayCluster(t *testing.T, n int, flags ...string) *grayCluster {
	t.Helper()
	disks, err := interceptDurableWrites()
	testenv.Must(t, err)
	g := layOutGrayCluster(t, grayBinary(t), n)
	g.disks = disks
	g.Configure(flags...)
	g.start(g.Members...)
	return g
}

func grayBinary(t *testing.T) string {
	t.Helper()
	if *flagGrayRelease != "" {
		return releaseOf(*flagGrayRelease).binary(t)
	}
	return buildBinary(t)
}

// layOutGrayCluster configures n nodes on a fabric that also has the other hosts.
func layOutGrayCluster(t *testing.T, bin string, n int, otherHosts ...string) *grayCluster {
	t.Helper()
	var hosts []string
	for i := range n {
		hosts = append(hosts, fmt.Sprint("n", i+1))
	}
	f := newFabric(t, slices.Concat(hosts, otherHosts)...)
	g := &grayCluster{cluster: clusterOf(t, testenv.Production(t), bin), f: f}
	g.startNameServer()
	token := rand.Text()
	tokenFile := filepath.Join(t.TempDir(), "token")
	testenv.Must(t, os.WriteFile(tokenFile, []byte(token+"\n"), 0o600))
	for _, host := range hosts {
		volume := t.TempDir()
		mount(t, "tmpfs", volume, "tmpfs", 0, "size=400m")
		nd := f.addNode(g.cluster, g.Profile.At(host+".test"), host, filepath.Join(volume, "data"))
		nd.Token = token
	}
	g.link()
	g.Configure("--console-token-file", tokenFile)
	g.EndWith(t)
	return g
}

// mount mounts a file system in the suite's private namespace until the test ends.
func mount(t *testing.T, source, target, kind string, flags uintptr, options string) {
	t.Helper()
	testenv.Must(t, unix.Mount(source, target, kind, flags, options))
	t.Cleanup(func() { testenv.Must(t, unix.Unmount(target, unix.MNT_DETACH)) })
}

// fill leaves no space on the node's volume.
func (g *grayCluster) fill(nd *node) {
	path, err := fillUp(filepath.Dir(nd.DataDir), 0)
	testenv.Must(g.t, err)
	g.undo = append(g.undo, func() { testenv.Must(g.t, os.Remove(path)) })
}

// heal ends all failures, and waits until every node is ready.
func (g *grayCluster) heal() {
	g.f.heal()
	for _, undo := range slices.Backward(g.undo) {
		undo()
	}
	g.undo = nil
	g.waitReady(g.Members...)
}

// startNameServer makes all hosts resolve HOST.test at the router.
func (g *grayCluster) startNameServer() {
	g.t.Helper()
	router := netip.MustParseAddr(g.f.gateway(g.f.hosts[0]))
	dnstest.Serve(g.t, router, func(_ netip.Addr, name string) (addresses []string, failed bool) {
		if host := strings.TrimSuffix(name, ".test"); slices.Contains(g.f.hosts, host) {
			addresses = []string{g.f.addr(host)}
		}
		return addresses, g.dnsFails.Load()
	})
	conf := filepath.Join(g.t.TempDir(), "resolv.conf")
	testenv.Must(g.t, os.WriteFile(conf, []byte("nameserver "+router.String()+"\n"), 0o644))
	mount(g.t, conf, "/etc/resolv.conf", "", unix.MS_BIND, "")
}
