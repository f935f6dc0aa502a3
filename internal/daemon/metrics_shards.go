package daemon

import (
	"context"

	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/shard"
	"github.com/coordd/coordd/pkg/metrics"
)

// maxNamedShardGroups limits the groups that get series of their own with --metrics-names.
const maxNamedShardGroups = 100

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
	shards := countShards(groups)
	if s.daemon.cfg.MetricsNames {
		shards.Named = namedShardGroups(groups)
	}
	s.lastShards.Store(shards)
	return shards
}

func countShards(groups []machine.ShardGroupInfo) *metrics.Shards {
	m := new(metrics.Shards)
	for _, g := range groups {
		switch g.Health {
		case shard.OK:
			m.OK++
		case shard.Degraded:
			m.Degraded++
		case shard.Down:
			m.Down++
		case shard.Stopped:
			m.Stopped++
		}
		m.BrokenWorkers += g.Broken
		m.Unhealthy.Unowned += g.Unowned
		m.Unhealthy.Stuck += g.Stuck
		m.Unhealthy.Failing += g.Failing
		m.Unhealthy.Stalled += g.Stalled
	}
	return m
}

// namedShardGroups selects by severity, so that stopped groups cannot displace a group that is down.
func namedShardGroups(groups []machine.ShardGroupInfo) (named []metrics.NamedShardGroup) {
	for _, health := range []shard.Health{shard.Down, shard.Degraded, shard.Stopped} {
		for _, g := range groups {
			if g.Health != health || len(named) == maxNamedShardGroups {
				continue
			}
			named = append(named, metrics.NamedShardGroup{
				Namespace: g.Namespace,
				Name:      string(g.Name),
				State:     health.String(),
				Unhealthy: metrics.UnhealthyShards{
					Unowned: g.Unowned, Stuck: g.Stuck, Failing: g.Failing, Stalled: g.Stalled,
				},
			})
		}
	}
	return named
}
