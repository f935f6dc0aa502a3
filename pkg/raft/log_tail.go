package raft

// minShortTailBytes is the default in-flight limit of a peer, so a new leader still has in memory
// what a healthy follower can lack.
const minShortTailBytes = DefaultMaxInflightBytes

// shortTailBytes returns how much of the log stays in memory when no peer is behind. The result
// grows with a MaxTailBytes above the default.
func (c *Config) shortTailBytes() int {
	return min(c.MaxTailBytes, max(minShortTailBytes, c.MaxTailBytes/16))
}

// trimTail evicts the entries that exceed MaxTailBytes or that no peer needs.
func (c *Core) trimTail() {
	c.log.trim(c.cfg.MaxTailBytes)
	c.trimReplicated()
}

// trimReplicated shortens the tail to shortTailBytes, except for entries that a peer of the leader
// has not acknowledged.
func (c *Core) trimReplicated() {
	short := c.cfg.shortTailBytes()
	if c.log.tailBytes <= short || short == c.cfg.MaxTailBytes {
		return
	}
	upTo := c.log.last
	if c.role == Leader {
		for _, p := range c.peers {
			upTo = min(upTo, p.pr.Match)
		}
	}
	c.log.trimUpTo(upTo, short)
}
