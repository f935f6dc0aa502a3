package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
)

var upgradeStateDesc = newDesc("upgrade_state",
	"1 for this node's view of the upgrade, and 0 for the other states. While the state is unfinished, "+
		"rollback_release names the release to which the cluster can return until `coordd upgrade finish` runs.",
	"state", "rollback_release")

func collectUpgrade(ch chan<- prometheus.Metric, u *coorddv1.UpgradeStatus) {
	report := func(state, release string, current bool) {
		ch <- prometheus.MustNewConstMetric(upgradeStateDesc, prometheus.GaugeValue, boolToFloat(current), state, release)
	}
	release := u.GetRollbackRelease()
	report("finished", "", u.GetFinished())
	report("unfinished", release, release != "")
	report("unknown", "", !u.GetFinished() && release == "")
}
