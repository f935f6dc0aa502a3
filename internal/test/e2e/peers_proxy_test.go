//go:build e2e

package e2e

import (
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/e2e/proxy"
)

// peerProxies are the TCP and UDP proxies through which the nodes reach each other. The node with
// the lower ID dials, so all traffic of a pair passes through the proxy of the node with the higher
// ID.
type peerProxies struct {
	streams   []*proxy.Proxy
	datagrams []*proxy.DatagramProxy
}

// interpose puts proxies in front of the given nodes, which must not be running yet. received, if
// not nil, records some of their inbound traffic.
func (c *cluster) interpose(seed uint64, received *recording, nodes ...*node) *peerProxies {
	c.t.Helper()
	b := &peerProxies{}
	peers := c.Members[0].Flag("--peers")
	for i, port := range freePorts(c.t, len(nodes)) {
		real := nodes[i].Peer
		cfg := proxy.Config{Listen: fmt.Sprintf("127.0.0.1:%d", port), Target: real, Seed: seed + uint64(i)}
		if received != nil {
			cfg.Tap = received.chunk
		}
		stream, err := proxy.Start(cfg)
		if err != nil {
			c.t.Fatal(err)
		}
		c.t.Cleanup(func() { closed(c.t, stream.Close) })
		if received != nil {
			cfg.Tap = received.datagram
		}
		datagram, err := proxy.StartDatagrams(cfg)
		if err != nil {
			c.t.Fatal(err)
		}
		c.t.Cleanup(func() { closed(c.t, datagram.Close) })
		b.streams, b.datagrams = append(b.streams, stream), append(b.datagrams, datagram)
		peers = strings.Replace(peers, "="+real, "="+cfg.Listen, 1)
	}
	for _, nd := range c.Members {
		nd.Set("--peers", peers)
	}
	return b
}

func closed(t *testing.T, close func() error) {
	if err := close(); err != nil {
		t.Error(err)
	}
}

// disturb applies the same faults to all proxies, in both directions.
func (b *peerProxies) disturb(s proxy.Stream, d proxy.Datagrams) {
	for i := range b.streams {
		b.streams[i].Set(proxy.Both(s))
		b.datagrams[i].Set(d, d)
	}
}

// fired returns the fault and datagram counts of all proxies.
func (b *peerProxies) fired() map[string]uint64 {
	all := map[string]uint64{}
	add := func(fired map[string]uint64) {
		for kind, n := range maps.All(fired) {
			all[kind] += n
		}
	}
	for i := range b.streams {
		add(b.streams[i].Fired())
		add(b.datagrams[i].Fired())
	}
	return all
}
