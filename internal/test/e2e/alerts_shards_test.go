//go:build e2e

package e2e

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
)

const (
	shardGroupAlerts       = `ALERTS{alertname=~"CoorddShard.*"}`
	firingShardGroupAlerts = `ALERTS{alertname=~"CoorddShard.*", alertstate="firing"}`
)

func usesShardMetrics(expr string) bool { return strings.Contains(expr, "coordd_shard") }

// TestAlertsShardGroups runs `shard run` against three nodes with --metrics-names and against one
// node without that setting.
func TestAlertsShardGroups(t *testing.T) {
	bin := buildBinary(t)
	named := newCluster(t, bin, 3)
	named.Configure("--metrics-names")
	unnamed := newCluster(t, bin, 1)
	unnamed.Members[0].Unset("--peers", "--nats-routes")
	for _, c := range []*cluster{named, unnamed} {
		c.Configure(testenv.ChartTimeouts...)
		c.start(c.Members...)
	}
	p := startPrometheus(t, named.Members, map[string]string{"coordd-unnamed": unnamed.Members[0].HTTP}, jobAlertsFaster)

	const works = "exec sleep 1000"
	start := func(c *cluster, group, worker, script string) *testenv.Process {
		cmd := exec.Command(bin, "shard", "run", group, "--count", "4", "--worker", worker,
			"--nats-url", c.NATSURLs(), "--timeout", "60s", "--", "sh", "-c", "echo started >&2; "+script)
		w := testenv.Start(t, withLogin(cmd, c.Profile, c.Profile.App))
		testenv.Eventually(t, "a command of group "+group, func() bool { return strings.Contains(w.Output(), "started") })
		return w
	}
	start(named, "healthy", "a", works)
	broken := start(named, "failing", "a", "exit 1")
	testenv.Must(t, start(named, "retired", "a", works).Stop())
	for _, c := range []*cluster{named, unnamed} {
		a := start(c, "killed", "a", works)
		b := start(c, "killed", "b", works)
		a.Kill()
		b.Kill()
	}

	all := []string{
		"CoorddShardGroupDegraded coordd failing",
		"CoorddShardGroupDegraded coordd killed",
		"CoorddShardGroupDegraded coordd-unnamed",
		"CoorddShardGroupDown coordd killed",
		"CoorddShardGroupDown coordd-unnamed",
		"CoorddShardGroupStopped coordd retired",
		"CoorddShardWorkerBroken coordd",
	}
	p.waitForNamedAlerts("with all faults", firingShardGroupAlerts, all...)
	p.checkQueries(usesShardMetrics)

	leader := named.waitLeader(nil)
	leader.Kill()
	p.waitForSeries(`coordd_shard_groups{instance="` + named.waitLeader(leader).HTTP + `"}`)
	p.waitForNamedAlerts("after the leader crashed", firingShardGroupAlerts, all...)

	start(named, "failing", "b", works)
	testenv.Must(t, broken.Stop())
	start(named, "killed", "a", works)
	named.must(named.operate("shard", "forget", "retired"))
	unnamed.must(unnamed.operate("shard", "forget", "killed"))
	p.waitForNamedAlerts("after the repairs", shardGroupAlerts)

	// The healthy group never caused an alert, and the leader change restarted no timer.
	p.waitForNamedAlerts("of the whole test", "count_over_time("+firingShardGroupAlerts+"[1h])", all...)
	p.waitForNamedAlerts("that restarted", `changes(ALERTS_FOR_STATE{alertname="CoorddShardGroupDown"}[1h]) > 0`)
}
