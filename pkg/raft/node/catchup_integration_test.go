//go:build integration

package node

import (
	"strings"
	"sync/atomic"
	"testing"
)

// A follower keeps only a short tail in memory, so after its election it must read from Badger.
func TestNewLeaderServesLateFollowerFromBadger(t *testing.T) {
	t.Parallel()
	const commands = 40
	c := startTCPCluster(t, 3)
	c.leader()
	var read [4]atomic.Int64 // by member ID
	c.restartAll(func(cfg *Config) { cfg.Log = countingLog{cfg.Log, &read[cfg.ID]} })
	c.fillTo(1, "x")
	c.caughtUp()
	late := c.others(c.leader())[0]
	late.kill()
	c.fillTo(commands, strings.Repeat(".", 100<<10))
	c.caughtUp()

	old := c.leader()
	next := c.others(old)[0]
	old.kill()
	read[next.id].Store(0)
	late = c.startOne(late.id)
	c.agree(commands)
	if _, restored, _ := late.machine.counts(); restored != 0 || read[next.id].Load() == 0 {
		t.Errorf("got %d snapshots and %d entries from Badger, want only entries", restored, read[next.id].Load())
	}
}
