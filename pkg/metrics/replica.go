package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/raft/statehash"
)

var replicaComparisonDesc = newDesc("replica_comparison",
	"1 for the result of comparing this node's state with the other members' (agrees, differs or disputed), "+
		"and 0 for the other results. Absent until the first comparison, which can take an hour after the start.",
	"result")

// collectReplica reports nothing without a comparison, so that a restart does not resolve an alert.
func collectReplica(ch chan<- prometheus.Metric, r *coorddv1.ReplicaStatus) {
	if r == nil {
		return
	}
	for _, result := range []statehash.Result{statehash.Agrees, statehash.Differs, statehash.Disputed} {
		value := boolToFloat(r.GetResult() == string(result))
		ch <- prometheus.MustNewConstMetric(replicaComparisonDesc, prometheus.GaugeValue, value, string(result))
	}
}
