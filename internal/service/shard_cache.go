package service

import (
	"maps"
	"sync"
	"time"

	"github.com/coordd/coordd/internal/machine"
)

const (
	shardCacheTTL = 3 * time.Second
	// minCachedShards exempts small namespaces, whose scan is cheap, so their health is current.
	minCachedShards = 1000
)

// shardCache shares the scan of a namespace's shard groups between health requests and metrics
// scrapes. A scan of 100,000 shard locks can take 100 ms of CPU time. The zero value is ready to use.
type shardCache struct {
	mu    sync.Mutex // held during a scan, so that concurrent callers share the result
	scans map[string]shardScan
}

type shardScan struct {
	groups  []machine.ShardGroupInfo
	expires time.Time
}

// get returns a namespace's cached groups, or calls scan. The caller must not modify the result.
func (c *shardCache) get(ns string, scan func() []machine.ShardGroupInfo) []machine.ShardGroupInfo {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	maps.DeleteFunc(c.scans, func(_ string, s shardScan) bool { return !now.Before(s.expires) })
	if cached, ok := c.scans[ns]; ok {
		return cached.groups
	}
	groups := scan()
	shards := 0
	for _, g := range groups {
		shards += g.Count
	}
	if shards < minCachedShards {
		return groups
	}
	if c.scans == nil {
		c.scans = map[string]shardScan{}
	}
	c.scans[ns] = shardScan{groups: groups, expires: now.Add(shardCacheTTL)}
	return groups
}
