package metrics

import "github.com/prometheus/client_golang/prometheus"

// Shards counts the shard groups of all namespaces.
type Shards struct {
	OK, Degraded, Down, Stopped int // each group is in one state
	Unhealthy                   UnhealthyShards
	BrokenWorkers               int

	// Named lists the groups that get series of their own. Each group must appear at most once.
	Named []NamedShardGroup
}

// UnhealthyShards counts shards by reason. A shard may have several reasons.
type UnhealthyShards struct {
	Unowned, Stuck, Failing, Stalled int
}

// NamedShardGroup is a shard group that is not ok.
type NamedShardGroup struct {
	Namespace, Name string
	State           string // "degraded", "down" or "stopped"
	Unhealthy       UnhealthyShards
}

var (
	shardGroupsDesc = newDesc("shard_groups", "Shard groups by state. Only the leader exports this metric.", "state")

	shardsUnhealthyDesc = newDesc("shards_unhealthy",
		"Unowned, stuck, failing and stalled shards of groups with workers. Only the leader exports this metric.",
		"reason")
	shardWorkersBrokenDesc = newDesc("shard_workers_broken",
		"Workers that report most of their shards as failing. Only the leader exports this metric.")
	shardGroupStateDesc = newDesc("shard_group_state",
		"1 for a shard group that is not ok. Only a leader with --metrics-names exports this metric.",
		"group_namespace", "group_name", "state")
	shardGroupUnhealthyDesc = newDesc("shard_group_unhealthy_shards",
		"Unhealthy shards of a degraded group. Only a leader with --metrics-names exports this metric.",
		"group_namespace", "group_name", "reason")
)

func describeShards(ch chan<- *prometheus.Desc) {
	ch <- shardGroupsDesc
	ch <- shardsUnhealthyDesc
	ch <- shardWorkersBrokenDesc
	ch <- shardGroupStateDesc
	ch <- shardGroupUnhealthyDesc
}

func (u UnhealthyShards) byReason() map[string]int {
	return map[string]int{"unowned": u.Unowned, "stuck": u.Stuck, "failing": u.Failing, "stalled": u.Stalled}
}

func collectShards(ch chan<- prometheus.Metric, s *Shards) {
	if s == nil {
		return
	}
	gauge := func(desc *prometheus.Desc, value int, labels ...string) {
		ch <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, float64(value), labels...)
	}
	gauge(shardGroupsDesc, s.OK, "ok")
	gauge(shardGroupsDesc, s.Degraded, "degraded")
	gauge(shardGroupsDesc, s.Down, "down")
	gauge(shardGroupsDesc, s.Stopped, "stopped")
	gauge(shardWorkersBrokenDesc, s.BrokenWorkers)
	for reason, n := range s.Unhealthy.byReason() {
		gauge(shardsUnhealthyDesc, n, reason)
	}
	for _, g := range s.Named {
		gauge(shardGroupStateDesc, 1, g.Namespace, g.Name, g.State)
		for reason, n := range g.Unhealthy.byReason() {
			if n > 0 {
				gauge(shardGroupUnhealthyDesc, n, g.Namespace, g.Name, reason)
			}
		}
	}
}
