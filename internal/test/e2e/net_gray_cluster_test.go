//go:build net

package e2e

import (
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"io"
	"net"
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
)

// grayCluster is a cluster in the production profile, on a fabric with a name server. Each node has
// its own file system.
type grayCluster struct {
	*cluster
	f     *fabric
	names *nameServer
	token string
	undo  []func()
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
	f := newFabric(t, hosts...)
	g := &grayCluster{cluster: &cluster{t: t, bin: bin, profile: testenv.Production(t)}, f: f, names: startNameServer(t, f)}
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

// nameServer resolves HOST.test to the address of a host of the fabric.
type nameServer struct {
	f *fabric
	// failing makes the nodes' queries fail with SERVFAIL. Clients still get responses.
	failing atomic.Bool
}

// startNameServer starts a name server on the router, and makes all hosts use it.
func startNameServer(t *testing.T, f *fabric) *nameServer {
	t.Helper()
	s := &nameServer{f: f}
	router := netip.MustParseAddr(f.gateway(f.hosts[0]))
	conn, err := net.ListenUDP("udp4", net.UDPAddrFromAddrPort(netip.AddrPortFrom(router, 53)))
	testenv.Must(t, err)
	done := make(chan struct{})
	t.Cleanup(func() {
		conn.Close()
		<-done
	})
	go func() {
		defer close(done)
		for query := make([]byte, 512); ; {
			n, from, err := conn.ReadFromUDPAddrPort(query)
			if err != nil {
				return
			}
			response := s.respond(query[:n], s.failing.Load() && from.Addr() != router)
			_, _ = conn.WriteToUDPAddrPort(response, from) // fails if the host is unplugged
		}
	}()
	conf := filepath.Join(t.TempDir(), "resolv.conf")
	testenv.Must(t, os.WriteFile(conf, []byte("nameserver "+router.String()+"\n"), 0o644))
	mount(t, conf, "/etc/resolv.conf", "", unix.MS_BIND, "")
	return s
}

// respond returns the response to a well-formed query with one question (RFC 1035, section 4).
func (s *nameServer) respond(query []byte, fail bool) []byte {
	const headerBytes, typeA, serverFailure, noSuchName = 12, 1, 2, 3
	var labels []string
	end := headerBytes
	for ; query[end] != 0; end += 1 + int(query[end]) {
		labels = append(labels, string(query[end+1:][:query[end]]))
	}
	response := slices.Concat(query[:2], []byte{0x85, 0x80, 0, 1, 0, 0, 0, 0, 0, 0}, query[headerBytes:end+5])
	host, _ := strings.CutSuffix(strings.Join(labels, "."), ".test")
	switch {
	case fail:
		response[3] |= serverFailure
	case !slices.Contains(s.f.hosts, host):
		response[3] |= noSuchName
	case binary.BigEndian.Uint16(query[end+1:]) == typeA:
		response[7] = 1
		response = append(response, 0xc0, headerBytes, 0, typeA, 0, 1, 0, 0, 0, 0, 0, 4)
		response = append(response, netip.MustParseAddr(s.f.addr(host)).AsSlice()...)
	}
	return response
}
