package service

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/shard"
)

func TestShardCacheSharesLargeScansUntilExpiry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const callers = 4
		var cache shardCache
		for _, step := range []struct {
			after             time.Duration
			ns                string
			shards, wantScans int
		}{
			{0, "small", minCachedShards - 1, callers},
			{0, "large", minCachedShards, 1},
			{0, "other", minCachedShards, 1},
			{shardCacheTTL - 1, "large", minCachedShards, 0},
			{1, "large", minCachedShards + 1, 1},
		} {
			time.Sleep(step.after) // virtual time
			want := machine.ShardGroupInfo{Namespace: step.ns, Summary: shard.Summary{Count: step.shards}}
			scans := 0
			scan := func() []machine.ShardGroupInfo {
				scans++
				return []machine.ShardGroupInfo{want}
			}
			var wg sync.WaitGroup
			for range callers {
				wg.Go(func() {
					if got := cache.get(step.ns, scan); len(got) != 1 || got[0] != want {
						t.Errorf("%+v: get returned %+v, want only %+v", step, got, want)
					}
				})
			}
			wg.Wait()
			if scans != step.wantScans {
				t.Errorf("%+v: get ran %d scans, want %d", step, scans, step.wantScans)
			}
		}
	})
}
