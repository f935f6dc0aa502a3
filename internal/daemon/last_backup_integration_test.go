//go:build integration

package daemon_test

import (
	"net/http"
	"regexp"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
)

func TestBackupMetricReachesAllMembersAndSurvivesRestart(t *testing.T) {
	t.Parallel()
	const metric = "\ncoordd_backup_last_success_timestamp_seconds "
	configs := nodetest.ClusterConfigs(t, 3)
	nodes := nodetest.StartAll(t, configs)
	leader := nodetest.WaitLeader(nodes)
	for _, request := range []string{`{}`, `{"stored":true,"cluster":"0123456789abcdef0123456789abcdef"}`} {
		nodetest.Admin(leader, "snapshot.save", request)
		leader.ExpectPage("/metrics", http.StatusOK, metric+"0\n")
	}
	sample := func(node *nodetest.Node) string {
		_, page := node.Get("/metrics")
		return regexp.MustCompile(metric + "[1-9].*\n").FindString(page)
	}
	testenv.Eventually(t, "all members to record the backup", func() bool {
		nodetest.Admin(leader, "snapshot.save", `{"stored":true}`)
		return sample(nodes[0]) != "" && sample(nodes[1]) != "" && sample(nodes[2]) != ""
	})
	nodes[0].Stop()
	restarted := nodetest.Start(t, configs[0])
	testenv.Eventually(t, "the restarted member to report the backup", func() bool { return sample(restarted) != "" })
}
