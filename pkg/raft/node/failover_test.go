package node

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/pkg/raft"
)

func TestClosedConnectionSpeedsUpFailover(t *testing.T) {
	virtual(t, func(t *testing.T) {
		// The wide range makes a randomized timeout within the limit below unlikely.
		c, old := newClusterWithLeader(t, 3, func(cfg *Config) { cfg.ElectionTimeoutMax = 10 * time.Second })
		_, err := old.Propose(c.ctx(), []byte("x"))
		must(t, err)
		synctest.Wait()
		followers, start := c.others(old), time.Now()
		old.kill()
		for _, m := range followers {
			handler{m.Node}.SetConnected(old.id, false)
		}
		c.leader(followers...)
		if took := time.Since(start); took < raft.DefaultElectionTimeoutMin || took > raft.DefaultElectionTimeoutMin+5*time.Millisecond {
			t.Fatalf("the failover took %v, want just over %v", took, raft.DefaultElectionTimeoutMin)
		}
	})
}
