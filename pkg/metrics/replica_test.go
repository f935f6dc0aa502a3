package metrics

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
)

func TestReplicaComparisonIsAbsentWithoutResult(t *testing.T) {
	t.Parallel()
	for replica, want := range map[*coorddv1.ReplicaStatus]map[string]float64{
		nil:                  {},
		{Result: "agrees"}:   {"agrees": 1, "differs": 0, "disputed": 0},
		{Result: "differs"}:  {"agrees": 0, "differs": 1, "disputed": 0},
		{Result: "disputed"}: {"agrees": 0, "differs": 0, "disputed": 1},
	} {
		m := New(Build{})
		m.SetSource(func() State { return State{Replica: replica} })
		got := map[string]float64{}
		for _, series := range gather(t, m)["coordd_replica_comparison"].GetMetric() {
			got[series.GetLabel()[0].GetValue()] = series.GetGauge().GetValue()
		}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("the series for {%v} differ (-want +got):\n%s", replica, diff)
		}
	}
}
