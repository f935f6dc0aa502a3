//go:build integration

package daemon_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
	"github.com/coordd/coordd/pkg/transport/credentials/credentialstest"
)

// A three-node cluster with certificates uses TLS between all members and with clients.
func TestTLSCluster(t *testing.T) {
	t.Parallel()
	a := credentialstest.New(t, "prod")
	cfgs := nodetest.ClusterConfigs(t, 3)
	for i := range cfgs {
		withTLS(t, &cfgs[i], a)
	}
	nodes := nodetest.StartAll(t, cfgs)
	testenv.Must(t, testenv.Poll("TLS with all members", func() error {
		for id, s := range nodetest.WaitLeader(nodes).Transport().Stats() {
			if !s.Secure {
				return fmt.Errorf("no TLS with member %s: %+v", id, s)
			}
		}
		return nil
	}))
	checkTLSEndpoints(t, nodetest.WaitLeader(nodes), a)
}

// A removed member that keeps running loses its peer connections and its NATS routes, even
// explicitly configured ones.
func TestTLSDisconnectsRemovedMember(t *testing.T) {
	t.Parallel()
	a := credentialstest.New(t, "prod")
	cfgs := nodetest.ClusterConfigs(t, 3)
	for i := range cfgs {
		withTLS(t, &cfgs[i], a)
		if i == 0 {
			for _, p := range cfgs[0].Peers {
				route, err := config.RouteAddress(p.Address)
				if err != nil {
					t.Fatal(err)
				}
				cfgs[0].NATSRoutes = append(cfgs[0].NATSRoutes, route)
			}
		}
	}
	nodes := nodetest.StartAll(t, cfgs)
	for _, r := range nodes {
		testenv.Eventually(t, "routes to all", func() bool { return len(r.NATS().Remotes()) == 2 })
	}
	removeMember(nodes, config.MemberID("prod", "n3"))
	for _, r := range nodes[:2] {
		testenv.Eventually(t, "no route to the removed member", func() bool { return !slices.Contains(r.NATS().Remotes(), "n3") })
	}
	testenv.Eventually(t, "the removed member to lose its routes", func() bool { return len(nodes[2].NATS().Remotes()) == 0 })
}
