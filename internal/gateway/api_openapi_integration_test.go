//go:build integration

package gateway_test

import (
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
)

// Some fields and headers occur only while members are down.
func TestOpenAPIMatchesResponsesInOutage(t *testing.T) {
	t.Parallel()
	nodes := nodetest.StartAll(t, nodetest.ClusterConfigs(t, 3))
	survivor := nodetest.WaitLeader(nodes)
	tour := newAPITour(t, survivor)
	for _, node := range nodetest.Without(nodes, survivor) {
		node.Stop()
	}
	nodetest.WaitNoLeader(survivor)
	testenv.Eventually(t, "a member's downtime", func() bool {
		return strings.Contains(tour.ok("GET /status").Body, "down_since")
	})
	tour.ok("GET /health")
	testenv.Eventually(t, "a response without a leader", func() bool {
		response := survivor.As().Once("POST /locks/x", "")
		tour.validateResponse("POST /locks/x", response)
		return response.Header.Get("Retry-After") != ""
	})
}
