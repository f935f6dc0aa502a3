//go:build integration

package daemon

import (
	"errors"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
)

func TestFollowersRejectAnotherClustersIndex(t *testing.T) {
	t.Parallel()
	nodes := StartAll(t, ClusterConfigs(t, 3))
	written := WaitLeader(nodes).As().Retry("POST /sequences/s", "", keyHeader, "create")
	for _, r := range nodes {
		err := testenv.Poll("the cluster ID", func() error {
			if id, _ := r.d.svc.Cluster(); id == "" {
				return errors.New("unknown")
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		checkIndexCluster(t, r, written)
	}
}
