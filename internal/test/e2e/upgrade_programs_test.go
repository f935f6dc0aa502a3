//go:build e2e

package e2e

import (
	"testing"

	"github.com/coordd/coordd/pkg/client"
)

// TestUpgradeWithReleasedPrograms changes the nodes of each release since 0.4.0, and rolls all of them
// back in place. Meanwhile that release's programs share jobs and a shard group with those of the
// working tree. [TestUpgradeWithScheduledJobs] and [TestUpgradeShardWorkers] cover 0.3.0, whose
// programs keep no records.
func TestUpgradeWithReleasedPrograms(t *testing.T) {
	t.Parallel()
	forEachRelease(t, "0.4.0", func(t *testing.T, from release) {
		t.Parallel()
		u := newUpgrade(t, from)
		j := newScheduledJobs(u)
		d := newShardDeployment(u, &deployedGroup{name: "small", count: 7, dir: t.TempDir()})
		defer d.checkSingleOwner() // also explains a group that fails to settle

		// Each step runs one round of jobs, because the callers' processes would use all CPU time.
		step := func(what string, i int, bin string) {
			u.restartWith(what, u.nodes[i], bin)
			u.serveUnder(u.nodes[0])
			d.replace(what, i, bin)
			d.expectReports(deployedWorkers)
			if err := j.operate(t.Context()); err != nil {
				t.Errorf("jobs after the %s of %s: %v", what, u.nodes[i].name, err)
			}
		}
		daily, _ := j.runsOf(0)
		u.underLoad(func() {
			// Released programs meet a new leader, and then new programs meet a released leader.
			for i := range u.nodes {
				step("upgrade", i, u.new)
			}
			j.failAndRetry(daily)
			for i := range u.nodes {
				step("downgrade in place", i, u.old)
			}
		})
		u.verify(u.cluster, "after the downgrade")
		j.checkHistories(daily)
		d.expectState(client.ShardsOK)
		d.stop()
		d.expectState(client.ShardsStopped)
		u.finish()
	})
}
