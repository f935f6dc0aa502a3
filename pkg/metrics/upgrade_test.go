package metrics

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
)

func TestUpgradeStateHasOneCurrentSeries(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		upgrade        *coorddv1.UpgradeStatus
		state, release string
	}{
		{nil, "unknown", ""},
		{&coorddv1.UpgradeStatus{RollbackRelease: "0.4.0"}, "unfinished", "0.4.0"},
		{&coorddv1.UpgradeStatus{Finished: true}, "finished", ""},
	} {
		m := New(Build{})
		m.SetSource(func() State { return State{Upgrade: test.upgrade} })
		var got []map[string]string
		for _, series := range gather(t, m)["coordd_upgrade_state"].GetMetric() {
			if series.GetGauge().GetValue() == 0 {
				continue
			}
			labels := map[string]string{}
			for _, l := range series.GetLabel() {
				labels[l.GetName()] = l.GetValue()
			}
			got = append(got, labels)
		}
		want := []map[string]string{{"state": test.state, "rollback_release": test.release}}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("the nonzero series for {%v} differ (-want +got):\n%s", test.upgrade, diff)
		}
	}
}
