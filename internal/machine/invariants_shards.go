package machine

import (
	"github.com/coordd/coordd/internal/protocol/shard"
	"github.com/coordd/coordd/pkg/locks"
)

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
		live += g.live
		return c.err == nil
	})
	c.budget("shard records", &t.budget, sizes)
	if len(c.m.groupOfSession) != live || t.live.Len() != live {
		c.fail("%d sessions of shard workers are indexed and %d have an entry, want %d",
			len(c.m.groupOfSession), t.live.Len(), live)
	}
}

func (c *checker) shardGroup(g *groupRecord) {
	if CheckShardGroup(string(g.name())) != "" || g.count < 1 || g.count > shard.MaxCount {
		c.fail("shard group %q has an invalid name or the invalid count %d", g.key, g.count)
	}
	if g.live > shard.MaxWorkers || len(g.crashes) > MaxShardCrashes {
		c.fail("shard group %q has %d live and %d crashed entries", g.key, g.live, len(g.crashes))
	}
	if g.countLockedUntil != 0 && (g.live > 0 || !g.crashed) {
		c.fail("shard group %q delays a new count, but has not crashed", g.key)
	}
	var previous uint64
	bytes := 0
	for _, e := range c.m.shards.entries(g) {
		bytes += entrySize(&e)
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
	if bytes != g.entryBytes {
		c.fail("entries of shard group %q are charged %d bytes, want %d", g.key, g.entryBytes, bytes)
	}
}

// members checks that the index has exactly the live holds of member locks.
func (c *checker) members() {
	m := c.m
	found := 0
	m.locks.Scan("", func(l *locks.Lock) bool {
		for _, h := range l.Holds {
			if !h.Live() || !isMember(l.Key, h) {
				continue
			}
			found++
			if _, ok := m.members.Get(memberHold{l.Key, h.Fence}); !ok {
				c.fail("hold %d of member lock %q is not indexed", h.Fence, l.Key)
			}
		}
		return c.err == nil
	})
	if c.err == nil && found != m.members.Len() {
		c.fail("%d holds of member locks are indexed, want %d", m.members.Len(), found)
	}
}
