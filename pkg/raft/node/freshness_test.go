package node

import (
	"testing"
	"time"
)

func checkAge(t *testing.T, m *member, least, most time.Duration) {
	t.Helper()
	got, err := m.Read(t.Context(), Stale)
	if err != nil || got.Age < least || got.Age > most {
		t.Errorf("Read(Stale) on member %d returned age %v and error %v, want %v to %v", m.id, got.Age, err, least, most)
	}
}

func TestStaleReadAgeGrowsInMinority(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, deposed := newClusterWithLeader(t, 5, func(cfg *Config) { cfg.CheckQuorum = false })
		c.ready()
		follower := c.others(deposed)[0]
		majority := c.others(deposed)[1:]
		for _, m := range majority {
			c.net.Cut(m.id, deposed.id)
			c.net.Cut(m.id, follower.id)
		}
		c.propose(c.leader(majority...), "x")
		time.Sleep(5 * time.Second) // virtual time
		checkAge(t, deposed, 5*time.Second, time.Minute)
		checkAge(t, follower, 5*time.Second, time.Minute)
		for _, m := range majority {
			checkAge(t, m, 0, 100*time.Millisecond)
		}
	})
}

func TestStaleReadAgeGrowsWhileFollowerLags(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, leader := newClusterWithLeader(t, 3)
		c.ready()
		follower := c.others(leader)[0]
		resume := follower.machine.pause()
		written := c.propose(leader, "x")
		time.Sleep(5 * time.Second) // virtual time
		checkAge(t, follower, 5*time.Second, 6*time.Second)
		resume()
		must(t, follower.WaitApplied(c.ctx(), written.Index))
		checkAge(t, follower, 0, 100*time.Millisecond)
	})
}
