//go:build integration

package gateway_test

import (
	"errors"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
)

func TestFollowersRejectAnotherClustersIndex(t *testing.T) {
	t.Parallel()
	nodes := nodetest.StartAll(t, nodetest.ClusterConfigs(t, 3))
	written := nodetest.WaitLeader(nodes).As().Retry("POST /sequences/s", "", keyHeader, "create")
	for _, r := range nodes {
		err := testenv.Poll("the cluster ID", func() error {
			if id := r.Service().Cluster(); id == "" {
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
