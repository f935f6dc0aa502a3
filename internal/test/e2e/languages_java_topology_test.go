//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/e2e/proxy"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/natstest"
	"github.com/coordd/coordd/pkg/client"
)

// TestClientsJavaTopologies checks, without root, that a frozen or killed node costs a Java holder no lock and
// leaks no thread or socket. Each node fails in turn, so that the faults hit the node of every holder.
func TestClientsJavaTopologies(t *testing.T) {
	t.Parallel()
	const ttl = 12 * time.Second
	c, topologies, hostsFile := startLoopbackSite(t)
	s := &scenarioRun{clientScenario: clientScenario{ttl: ttl, wait: time.Hour}, t: t, login: *c.Profile}
	var err error
	s.operator, err = client.Connect(t.Context(), c.NATSURLs(),
		client.WithNATSOptions(natstest.Options(c.Profile, c.Profile.Operator)...))
	testenv.Must(t, err)
	t.Cleanup(func() { _ = s.operator.Close() }) // the operator holds no lock

	var holders []*actor
	for _, via := range topologies {
		a := &actor{kind: javaClient, form: lockForm, name: via.name, httpURLs: via.httpURLs}
		a.env = []string{"JDK_JAVA_OPTIONS=-Djdk.net.hosts.file=" + hostsFile}
		s.launch(a)
		s.run([]*actor{a}, prints("ready"), startCall, works)
		holders = append(holders, a)
	}
	earlier := map[*actor]usage{}
	s.run(holders, keepsLockFor(ttl/2), eachActor(func(_ *scenarioRun, a *actor) error { // includes a renewal
		earlier[a] = javaClientUsage(a)
		if earlier[a].threads == 0 || earlier[a].connections == 0 {
			return fmt.Errorf("the holder uses %+v, want a thread and a connection", earlier[a])
		}
		return nil
	}))

	// A fault lasts for a TTL, so that a client that stays on the bad node loses its lock.
	for _, nd := range c.Members {
		testenv.Must(t, nd.Pause())
		pause(t.Context(), ttl)
		testenv.Must(t, nd.Resume())
		c.waitReady(c.Members...)
	}
	for _, nd := range c.Members {
		nd.Kill()
		pause(t.Context(), ttl)
		c.start(nd)
	}
	s.run(holders, keepsLockFor(0), usageReturnsTo(earlier), finishWork, prints("valid"), endsWith("ok"), lockIsFree,
		closeTwice, usageReturnsTo(nil))
}

// startLoopbackSite starts three nodes with the same HTTP port on different loopback addresses. It returns the ways to
// reach them, and a hosts file with their names.
func startLoopbackSite(t *testing.T) (c *cluster, topologies []topology, hostsFile string) {
	c = newClusterWith(t, testenv.Production(t), buildBinary(t), 3)
	port := freePorts(t, 1)[0]
	hosts := "127.0.0.1 balancer" + siteDomain + "\n"
	var list, absolute []string
	for i, nd := range c.Members {
		ip := fmt.Sprint("127.0.0.", i+2)
		name := nd.Name + siteDomain
		cert, key, err := c.Profile.Issue(nd.Name, "*"+siteDomain, c.Profile.Host)
		testenv.Must(t, err)
		nd.HTTP = fmt.Sprint(ip, ":", port)
		nd.Set("--node-tls-cert", cert)
		nd.Set("--node-tls-key", key)
		nd.Set("--http-advertise", siteAddress(nd.Name, port))
		nd.Configure(testenv.ChartTimeouts...)
		hosts += fmt.Sprintf("%s %s %[2]s. all%s\n", ip, name, siteDomain)
		list = append(list, fmt.Sprintf("https://%s:%d", name, port))
		absolute = append(absolute, fmt.Sprintf("https://%s.:%d", name, port))
	}
	c.start(c.Members...)
	hostsFile = filepath.Join(t.TempDir(), "hosts")
	testenv.Must(t, os.WriteFile(hostsFile, []byte(hosts), 0o600))

	// The balancer has no health checks, so every third connection reaches the bad node.
	var connections atomic.Int64
	nextNode := func() string { return c.Members[int(connections.Add(1))%len(c.Members)].HTTP }
	_, balancerPort, _ := strings.Cut(startFront(t, proxy.Config{Route: nextNode}).Addr(), ":")
	return c, []topology{
		{name: "url-list", httpURLs: list},
		{name: "absolute-names", httpURLs: absolute},
		{name: "dns-name", httpURLs: []string{"https://" + siteAddress("all", port)}},
		{name: "balancer", httpURLs: []string{"https://balancer" + siteDomain + ":" + balancerPort}},
	}, hostsFile
}

// javaClientUsage counts the actor's connections and the client's own threads.
func javaClientUsage(a *actor) usage {
	u := usage{connections: readUsage(a.process.PID()).connections}
	files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/comm", a.process.PID())) // the pattern is valid
	for _, file := range files {
		if name, err := os.ReadFile(file); err == nil && strings.HasPrefix(string(name), "coordd-") {
			u.threads++
		}
	}
	return u
}

// usageReturnsTo waits until idle threads and connections have ended. An actor without a limit may keep none.
func usageReturnsTo(limits map[*actor]usage) scenarioStep {
	return eachActor(func(_ *scenarioRun, a *actor) error {
		return testenv.Poll("idle threads and connections to end", func() error {
			now := javaClientUsage(a)
			if limit := limits[a]; now.threads > limit.threads || now.connections > limit.connections {
				return fmt.Errorf("the client has %d threads and %d connections, want at most %d and %d",
					now.threads, now.connections, limit.threads, limit.connections)
			}
			return nil
		})
	})
}
