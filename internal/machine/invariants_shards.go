package machine

import "github.com/coordd/coordd/internal/shard"

// shards checks that the records of shard groups are valid, indexed and within their budget.
func (c *checker) shards() {
	t := &c.m.shards
	if !t.enabled && t.records.Len() > 0 {
		c.fail("shard records are not enabled, but there are %d records", t.records.Len())
	}
	sizes := map[string]int{}
	live := 0
	t.records.Scan(func(key string, g *groupRecord) bool {
		c.shardGroup(g)
		c.indexed(g.due())
		sizes[keyNamespace(key)] += g.size()
		c.space(keyNamespace(key)).groups++
		live += g.liveEntries()
		return c.err == nil
	})
	c.budget("shard records", &t.budget, sizes)
	if len(c.m.groupOfSession) != live {
		c.fail("%d sessions of shard workers are indexed, want %d", len(c.m.groupOfSession), live)
	}
}

func (c *checker) shardGroup(g *groupRecord) {
	if CheckShardGroup(string(g.name())) != "" || g.Count < 1 || g.Count > shard.MaxCount {
		c.fail("shard group %q has an invalid name or the invalid count %d", g.key, g.Count)
	}
	live := g.liveEntries()
	if live > shard.MaxWorkers || len(g.Entries)-live > MaxShardCrashes {
		c.fail("shard group %q has %d live and %d crashed entries", g.key, live, len(g.Entries)-live)
	}
	if g.countLockedUntil != 0 && (live > 0 || !g.Crashed) {
		c.fail("shard group %q delays a new count, but has not crashed", g.key)
	}
	var previous uint64
	for _, e := range g.Entries {
		ordered := e.Session > previous && e.Session <= c.m.lastSession
		inPast := min(e.Since, e.CrashedAt) >= 0 && max(e.Since, e.CrashedAt) <= c.m.now
		if !ordered || !inPast || CheckShardReport(&e.Report) != "" {
			c.fail("entry of shard group %q is invalid or out of order: %+v", g.key, e)
		}
		previous = e.Session
		s, alive := c.m.sessions.Get(e.Session)
		if alive == e.Crashed {
			c.fail("entry %d of shard group %q has crashed = %t, want %t", e.Session, g.key, e.Crashed, !alive)
		}
		if alive && (s.namespace != keyNamespace(g.key) || c.m.groupOfSession[s.id] != g.key) {
			c.fail("session %d is not indexed for shard group %q, or has another namespace", s.id, g.key)
		}
	}
}
