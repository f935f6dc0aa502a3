package daemon_test

import (
	"testing"

	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
)

func TestCompactionThresholdsTriggerSnapshots(t *testing.T) {
	t.Parallel()
	for name, lower := range map[string]func(*config.Config){
		"bytes":   func(c *config.Config) { c.CompactionBytes = 1 },
		"entries": func(c *config.Config) { c.CompactionEntries = 2 },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cfg := nodetest.SingleConfig(t, "n1")
			lower(&cfg)
			r := nodetest.Start(t, cfg)
			r.WaitReady()
			testenv.Eventually(t, "a snapshot", func() bool {
				return nodetest.Status(t, "nats://"+r.Config().NATSListen, "n1").GetSnapshotIndex() > 0
			})
		})
	}
}
