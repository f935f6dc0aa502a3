package metrics

import (
	"testing"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
)

// withAllSeries returns metrics in which every family has a series.
func withAllSeries() *Metrics {
	m := New(Build{})
	job := NamedJob{Namespace: "default", Name: "backup", ConsecutiveFailures: 3, Overdue: true, MissedRun: true}
	group := NamedShardGroup{Namespace: "default", Name: "g", State: "degraded", Unhealthy: UnhealthyShards{Stuck: 1}}
	groups := []NamedShardGroup{group,
		{Namespace: "default", Name: "h", State: "down"}, {Namespace: "default", Name: "i", State: "stopped"}}
	m.SetSource(func() State {
		return State{CaughtUp: true, Jobs: &Jobs{Named: []NamedJob{job}}, Shards: &Shards{Named: groups},
			Replica: &coorddv1.ReplicaStatus{Result: "agrees"}}
	})
	return m
}

func TestJobAndShardGaugesAreAbsentOnFollowers(t *testing.T) {
	t.Parallel()
	m := withAllSeries()
	leader := gather(t, m)
	m.SetSource(func() State { return State{CaughtUp: true} })
	follower := gather(t, m)
	for _, name := range []string{"jobs", "jobs_failing", "job_consecutive_failures", "job_overdue", "job_incomplete",
		"shard_groups", "shards_unhealthy", "shard_workers_broken", "shard_group_state", "shard_group_unhealthy_shards"} {
		if leader["coordd_"+name] == nil {
			t.Errorf("the leader's scrape omits %s, want a series", name)
		}
		if got := follower["coordd_"+name]; got != nil {
			t.Errorf("a follower's scrape returned %v, want no series", got)
		}
	}
}
