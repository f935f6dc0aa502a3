package daemon

import (
	"context"

	"github.com/coordd/coordd/internal/daemon/gauges"
	"github.com/coordd/coordd/pkg/metrics"
)

// shards is like jobs, for the gauges of shard groups.
func (s *stateSource) shards(leading bool) *metrics.Shards {
	if !leading {
		s.lastShards.Store(nil)
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), inspectTimeout)
	defer cancel()
	groups, err := s.daemon.svc.ShardGroups(ctx)
	if err != nil {
		s.daemon.log.Debug("failed to count shard groups for a scrape", "error", err)
		return s.lastShards.Load()
	}
	shards := gauges.Shards(groups, s.daemon.cfg.MetricsNames)
	s.lastShards.Store(shards)
	return shards
}
