package gauges

import (
	"github.com/coordd/coordd/internal/base/fair"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/shard"
	"github.com/coordd/coordd/pkg/metrics"
)

const (
	// maxNamedShardGroups limits the groups that get series of their own with --metrics-names.
	maxNamedShardGroups = 100
	// maxNamedSeries limits the named groups when many namespaces need one each.
	maxNamedSeries = machine.NamesOverdraft * maxNamedShardGroups
)

// Shards returns the gauges of the groups. With names, groups that are not ok get their own series.
func Shards(groups []machine.ShardGroupInfo, names bool) *metrics.Shards {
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
	if names {
		m.Named = namedShardGroups(groups)
	}
	return m
}

// namedShardGroups divides the series among the namespaces. Each namespace keeps a group of each
// state, because each state has its own alert, and fills the rest of its share by severity.
func namedShardGroups(groups []machine.ShardGroupInfo) (named []metrics.NamedShardGroup) {
	var lists [][]*machine.ShardGroupInfo
	positions := make(map[string]int)
	for _, health := range []shard.Health{shard.Down, shard.Degraded, shard.Stopped} {
		for i := range groups {
			g := &groups[i]
			if g.Health != health {
				continue
			}
			at, known := positions[g.Namespace]
			if !known {
				at = len(lists)
				positions[g.Namespace] = at
				lists = append(lists, nil)
			}
			lists[at] = append(lists[at], g)
		}
	}
	alerts := func(g *machine.ShardGroupInfo) uint { return 1 << g.Health }
	for _, g := range fair.Select(lists, alerts, maxNamedShardGroups, maxNamedSeries) {
		named = append(named, metrics.NamedShardGroup{
			Namespace: g.Namespace,
			Name:      string(g.Name),
			State:     g.Health.String(),
			Unhealthy: metrics.UnhealthyShards{
				Unowned: g.Unowned, Stuck: g.Stuck, Failing: g.Failing, Stalled: g.Stalled,
			},
		})
	}
	return named
}
