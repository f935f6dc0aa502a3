//go:build integration

package daemon_test

import (
	"slices"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
)

// TestMembersAllChangeAddresses stops a cluster and starts it with all members at new addresses, by a new list of members or by one address of
// theirs: it goes on as the cluster that it was, and its record says where they are.
func TestMembersAllChangeAddresses(t *testing.T) {
	t.Parallel()
	for name, joins := range map[string]bool{"by --peers": false, "by --join": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cfgs := nodetest.ClusterConfigs(t, 3)
			nodes := nodetest.StartAll(t, cfgs)
			id := nodes[0].Raft().Status().ClusterID
			for _, r := range nodes {
				r.Stop()
			}
			want := []string{}
			for i, moved := range nodetest.ClusterConfigs(t, 3) {
				cfgs[i].Peers = moved.Peers
				want = append(want, moved.Name+" voter "+moved.Peers[i].Address)
				if joins {
					cfgs[i].Peers, cfgs[i].PeerListen, cfgs[i].Join = nil, moved.Peers[i].Address, []string{moved.Peers[0].Address}
				}
			}
			if joins { // who is asked by all others has nobody to ask
				cfgs[0].Join = nil
			}
			nodes = nodetest.StartAll(t, cfgs)
			for _, r := range nodes {
				if got := r.Raft().Status().ClusterID; got != id {
					t.Errorf("%s is of cluster %s, and was of %s", r.Config().Name, got, id)
				}
				testenv.Eventually(t, "the new addresses", func() bool { return slices.Equal(rows(r), want) })
			}
		})
	}
}
