//go:build e2e

package e2e

import (
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/released"
	"github.com/coordd/coordd/internal/test/testenv"
)

// A release writes the directory of the tried node, and also runs the other cluster.
func TestUpgradeStopsTriedNode(t *testing.T) {
	current := buildBinary(t)
	for _, release := range released.All() {
		t.Run(release.Version, func(t *testing.T) {
			c := newClusterWith(t, testenv.Plain(), release.Binary(t), 2)
			production, tried := c.Members[0], c.Members[1]
			for _, nd := range c.Members {
				nd.Unset("--peers", "--nats-routes")
				c.start(nd)
			}
			tried.Terminate(t)

			tried.JoinAt(production.PeerAddress())
			testenv.Must(t, tried.LaunchBinary(current))
			testenv.Eventually(t, "the tried node to exit", func() bool { return tried.PID() == 0 })
			const want = "this node is the only member of cluster"
			if code, log := tried.Process().ExitCode(), tried.Output(); code != 1 || !strings.Contains(log, want) {
				t.Errorf("serve --join exited with %d, want 1 and a log with %q", code, want)
			}
			c.waitReady(production)
			if log := production.Output(); strings.Contains(log, "n2") {
				t.Errorf("the probed node logged the tried node, want no trace of a join request")
			}
		})
	}
}
