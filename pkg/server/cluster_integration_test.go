//go:build integration

package server

import (
	"fmt"
	"slices"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/transport/inmem"
)

func TestClusterOverCallersTransportSurvivesLeaderStop(t *testing.T) {
	t.Parallel()
	network, addrs := inmem.NewNetwork(), testenv.Addresses(t, 3)
	member := func(i int) Config {
		return Config{Name: fmt.Sprint("n", i), DataDir: t.TempDir(), Transport: network.New(inmem.Config{Address: addrs[i]}),
			Settings: map[string]string{"election-timeout-min": "1s"}}
	}
	// Two members bootstrap the cluster, and the third joins.
	var nodes []*Server
	for i := range addrs {
		cfg := member(i)
		if i < 2 {
			cfg.Peers = []string{"n0=" + addrs[0], "n1=" + addrs[1]}
		} else {
			cfg.PeerListen, cfg.Join = addrs[i], addrs[:2]
		}
		nodes = append(nodes, start(t, cfg))
	}
	for _, s := range nodes {
		testenv.Must(t, s.Ready(bounded(t)))
	}
	var leader int
	testenv.Eventually(t, "a leader", func() bool {
		leader = slices.IndexFunc(nodes, func(s *Server) bool { return s.node.Raft().Status().Leading })
		return leader >= 0
	})
	survivor := connect(t, nodes[(leader+1)%3])
	kept, released := lock(t, survivor, "kept"), lock(t, connect(t, nodes[leader]), "released")

	testenv.Must(t, nodes[leader].Stop(bounded(t)))
	if next := lock(t, survivor, "released"); next.Fence() <= released.Fence() {
		t.Errorf("fencing token %d follows %d", next.Fence(), released.Fence())
	}
	if err := kept.Context().Err(); err != nil {
		t.Errorf("the survivor lost its lock: %v", err)
	}
}
