//go:build net

package e2e

import (
	"crypto/rand"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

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
	token string
	undo  []func()
	// dnsFails makes the name server respond to nodes and clients with SERVFAIL.
	dnsFails atomic.Bool
}

func newGrayCluster(t *testing.T, n int, flags ...string) *grayCluster {
	t.Helper()
	bin := buildBinary(t)
	if *flagGrayRelease != "" {
		bin = releaseOf(*flagGrayRelease).binary(t)
	}
	var hosts, peers, routes []string
	for i := range n {
		host := fmt.Sprint("n", i+1)
		hosts = append(hosts, host)
		peers = append(peers, fmt.Sprintf("%s=%s.test:%d", host, host, portPeer))
		routes = append(routes, fmt.Sprintf("nats://%s.test:%d", host, portRoutes))
	}
	disks, err := interceptDurableWrites()
	testenv.Must(t, err)
	f := newFabric(t, hosts...)
	g := &grayCluster{cluster: &cluster{t: t, bin: bin, profile: testenv.Production(t)}, f: f, disks: disks}
	g.startNameServer()
	g.token = rand.Text()
	tokenFile := filepath.Join(t.TempDir(), "token")
	testenv.Must(t, os.WriteFile(tokenFile, []byte(g.token+"\n"), 0o600))
	for _, host := range hosts {
		profile := *g.profile
		profile.Host = host + ".test"
		volume := t.TempDir()
		mount(t, "tmpfs", volume, "tmpfs", 0, "size=400m")
		n := testenv.Node{Name: host, DataDir: filepath.Join(volume, "data"), Peer: f.at(host, portPeer), NATS: f.at(host, portNATS), HTTP: f.at(host, portHTTP)}
		secure, err := profile.Flags(n)
		testenv.Must(t, err)
		nd := &node{name: host, profile: &profile, wrap: []string{"ip", "netns", "exec", host}, dataDir: n.DataDir,
			logPath: filepath.Join(t.TempDir(), host+".log"), natsURL: profile.NATSURL(n.NATS), httpAddr: n.HTTP}
		nd.args = slices.Concat([]string{"serve", "--name", host, "--data-dir", n.DataDir, "--console-token-file", tokenFile,
			"--peer-listen", n.Peer, "--peers", strings.Join(peers, ","), "--nats-listen", n.NATS, "--http-listen", n.HTTP,
			"--nats-cluster-listen", f.at(host, portRoutes), "--nats-routes", strings.Join(routes, ",")}, secure, flags)
		g.nodes = append(g.nodes, nd)
	}
	g.endWithTest()
	for _, nd := range g.nodes {
		testenv.Must(t, nd.start(bin))
	}
	g.waitReady(g.nodes...)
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
	path, err := fillUp(filepath.Dir(nd.dataDir), 0)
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
	g.waitReady(g.nodes...)
}

// waitReady waits over HTTPS: a node accepts plain probes only from loopback.
func (g *grayCluster) waitReady(nodes ...*node) {
	g.t.Helper()
	for _, nd := range nodes {
		testenv.Eventually(g.t, nd.name+" to be ready", func() bool {
			code, _ := g.get(nd, "/readyz")
			return code == http.StatusOK
		})
	}
}

// get sends a request with the console token. If the request fails, get returns 0 and the error.
func (g *grayCluster) get(nd *node, path string) (code int, body string) {
	request, err := http.NewRequest(http.MethodGet, nd.httpURL()+path, nil)
	testenv.Must(g.t, err)
	request.Header.Set("Authorization", "Bearer "+g.token)
	c := g.profile.HTTPClient(testenv.User{})
	c.Timeout = 5 * time.Second
	defer c.CloseIdleConnections()
	response, err := c.Do(request)
	if err != nil {
		return 0, err.Error()
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil {
		return 0, err.Error()
	}
	return response.StatusCode, string(text)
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
