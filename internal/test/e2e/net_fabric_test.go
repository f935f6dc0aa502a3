//go:build e2e || net

package e2e

import (
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
)

// All hosts use the same ports, because each has its own network namespace.
const (
	portPeer, portNATS, portRoutes, portHTTP = 8410, 4222, 6222, 8411
	portExternalNATS                         = 5222 // route port of external NATS servers
)

// fabric is a star network. The test's own network namespace is the router, and each host is a
// namespace attached by a veth pair. All packets between hosts, and between hosts and clients, pass
// through the router, where one atomically replaced rule set decides which are dropped.
type fabric struct {
	t     *testing.T
	hosts []string
	base  []cut // always in effect
	undo  []func()
}

// clientsHost is the router itself, where the clients run.
const clientsHost = "clients"

// newFabric creates a network with the given hosts. It is removed when the test ends.
func newFabric(t *testing.T, hosts ...string) *fabric {
	t.Helper()
	f := &fabric{t: t, hosts: hosts}
	for _, h := range hosts {
		dev := "v-" + h
		f.must("ip", "netns", "add", h)
		f.must("ip", "link", "add", dev, "type", "veth", "peer", "name", "eth0", "netns", h)
		t.Cleanup(func() {
			f.must("ip", "link", "del", dev) // otherwise the device briefly outlives its namespace
			f.must("ip", "netns", "del", h)
		})
		f.must("ip", "addr", "add", f.gateway(h)+"/24", "dev", dev)
		f.must("ip", "link", "set", dev, "up")
		for _, args := range []string{"link set lo up", "addr add " + f.addr(h) + "/24 dev eth0", "link set eth0 up", "route add default via " + f.gateway(h)} {
			f.must("ip", append([]string{"-n", h}, strings.Fields(args)...)...)
		}
	}
	// The router's rules would otherwise leak into the next test.
	t.Cleanup(func() { f.base = nil; f.heal() })
	return f
}

func (f *fabric) must(name string, args ...string) {
	f.t.Helper()
	if err := system(name, args...); err != nil {
		f.t.Error(err)
	}
}

func (f *fabric) index(host string) int { return slices.Index(f.hosts, host) + 1 }

// addr returns a host's address, and gateway the router's address on that host's link.
func (f *fabric) addr(host string) string    { return fmt.Sprintf("10.77.%d.1", f.index(host)) }
func (f *fabric) gateway(host string) string { return fmt.Sprintf("10.77.%d.254", f.index(host)) }

// at returns a host's address with a port.
func (f *fabric) at(host string, port int) string { return fmt.Sprintf("%s:%d", f.addr(host), port) }

// addNode adds a node on one of the fabric's hosts to c. Others reach the node at the host of p.
func (f *fabric) addNode(c *cluster, p *testenv.Profile, host, dataDir string) *node {
	c.t.Helper()
	nd := c.add(p, testenv.Node{
		Name: host, DataDir: dataDir,
		Peer: f.at(host, portPeer), NATS: f.at(host, portNATS), HTTP: f.at(host, portHTTP), Route: f.at(host, portRoutes),
	}, c.t.TempDir())
	nd.Wrapper = []string{"ip", "netns", "exec", host}
	return nd
}

// cut describes the packets to drop from one host to another.
type cut struct {
	from, to string // hosts, or clientsHost
	ports    []int  // service ports, on either side of the connection; empty means all
	reject   bool   // reset TCP connections instead of dropping
	odds     int    // drop percentage; 0 means always
	above    int    // only packets longer than this; 0 means all
}

// both cuts the link between two hosts in both directions.
func both(a, b string, ports ...int) []cut {
	return []cut{{from: a, to: b, ports: ports}, {from: b, to: a, ports: ports}}
}

// cuts replaces the active rules. With no arguments, only the base rules remain. The rules also
// apply to established connections.
func (f *fabric) cuts(cs ...cut) {
	f.t.Helper()
	var b strings.Builder
	b.WriteString("table ip cuts\ndelete table ip cuts\ntable ip cuts {\n chain lost {\n")
	for _, c := range append(slices.Clone(f.base), cs...) {
		for _, line := range f.rules(c) {
			b.WriteString("  " + line + "\n")
		}
	}
	b.WriteString(" }\n")
	for _, hook := range []string{"forward", "input", "output"} {
		fmt.Fprintf(&b, " chain %s { type filter hook %s priority 0; policy accept; jump lost; }\n", hook, hook)
	}
	b.WriteString("}\n")
	cmd := exec.Command("nft", "-f", "-")
	cmd.Stdin = strings.NewReader(b.String())
	if out, err := cmd.CombinedOutput(); err != nil {
		f.t.Errorf("nft: %v\n%s\n%s", err, out, b.String())
	}
}

func (f *fabric) rules(c cut) (lines []string) {
	match := ""
	// The router sends to a host from its own address on that host's link.
	switch {
	case c.from == clientsHost:
		match = "ip saddr " + f.gateway(c.to) + " ip daddr " + f.addr(c.to)
	case c.to == clientsHost:
		match = "ip saddr " + f.addr(c.from) + " ip daddr " + f.gateway(c.from)
	default:
		match = "ip saddr " + f.addr(c.from) + " ip daddr " + f.addr(c.to)
	}
	if c.above > 0 {
		match += fmt.Sprintf(" ip length > %d", c.above)
	}
	verdict := "drop"
	if c.reject {
		verdict = "meta l4proto tcp reject with tcp reset"
	}
	if c.odds > 0 {
		verdict = fmt.Sprintf("numgen random mod 100 < %d %s", c.odds, verdict)
	}
	if len(c.ports) == 0 {
		return []string{match + " " + verdict}
	}
	ports := strings.Trim(strings.Join(strings.Fields(fmt.Sprint(c.ports)), ", "), "[]")
	for _, side := range []string{"sport", "dport"} {
		lines = append(lines, fmt.Sprintf("%s tcp %s { %s } %s", match, side, ports, verdict))
	}
	return lines
}

// link sets a host's link up or down.
func (f *fabric) link(host string, up bool) {
	f.t.Helper()
	state := "down"
	if up {
		state = "up"
	}
	f.must("ip", "link", "set", "v-"+host, state)
}

// mtu lowers the MTU at both ends of a host's link.
func (f *fabric) mtu(host string, bytes int) {
	f.t.Helper()
	set := func(bytes int) {
		f.must("ip", "link", "set", "v-"+host, "mtu", fmt.Sprint(bytes))
		f.must("ip", "-n", host, "link", "set", "eth0", "mtu", fmt.Sprint(bytes))
	}
	set(bytes)
	f.undo = append(f.undo, func() { set(1500) })
}

// slow limits a host's inbound bandwidth, in kbit/s.
func (f *fabric) slow(host string, kbit int) {
	f.t.Helper()
	f.must("tc", "qdisc", "add", "dev", "v-"+host, "root", "tbf", "rate", fmt.Sprintf("%dkbit", kbit), "burst", "16k", "latency", "200ms")
	f.undo = append(f.undo, func() { f.must("tc", "qdisc", "del", "dev", "v-"+host, "root") })
}

// blackhole adds a blackhole route from one host to another.
func (f *fabric) blackhole(host, to string) {
	f.t.Helper()
	f.must("ip", "-n", host, "route", "add", "blackhole", f.addr(to)+"/32")
	f.undo = append(f.undo, func() { f.must("ip", "-n", host, "route", "del", "blackhole", f.addr(to)+"/32") })
}

// unplug takes a host's link down until heal.
func (f *fabric) unplug(host string) {
	f.t.Helper()
	f.link(host, false)
	f.undo = append(f.undo, func() { f.link(host, true) })
}

// heal reverts all network faults.
func (f *fabric) heal() {
	f.t.Helper()
	f.cuts()
	for _, undo := range slices.Backward(f.undo) {
		undo()
	}
	f.undo = nil
}
