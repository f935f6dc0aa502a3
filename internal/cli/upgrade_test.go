package cli

import (
	"encoding/json"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/clitest"
	"github.com/coordd/coordd/pkg/client"
)

const finishCommand = "`coordd upgrade finish`"

// startUpgradedNode runs a single node whose upgrade is not finished.
func startUpgradedNode(t *testing.T) (testenv.Node, []string) {
	t.Helper()
	n := testenv.NewNode(t, "n1")
	testenv.CopyOldData(t, n.DataDir)
	n.Start(t, "coordd")
	return n, clitest.ClientEnv(n.NATSURL())
}

func TestUpgradeFinishEndsTheReminder(t *testing.T) {
	t.Parallel()
	n, env := startUpgradedNode(t)
	expect := func(command, wantOut, wantErr string) (stdout string) {
		t.Helper()
		stdout, stderr, code := clitest.Coordd(t, env, strings.Fields(command)...)
		stderrMatches := strings.Contains(stderr, wantErr) && (wantErr != "" || stderr == "")
		if code != 0 || !strings.Contains(stdout, wantOut) || !stderrMatches {
			t.Errorf("%s exited with %d, stdout %q and stderr %q, want 0, %q and %q",
				command, code, stdout, stderr, wantOut, wantErr)
		}
		return stdout
	}
	expectMetric := func(series string) {
		t.Helper()
		if _, page := testenv.Get("http://" + n.HTTP + "/metrics"); !strings.Contains(page, series+" 1\n") {
			t.Errorf("/metrics lacks %s with the value 1", series)
		}
	}

	reminder := upgradeReminder(testenv.OldRelease)
	before := expect("status", "n1", reminder)
	expect("status -o json", `"upgrade":{"finished":false,"rollback_release":"0.2.0"},"nodes":`, "")
	expectMetric(`coordd_upgrade_state{rollback_release="0.2.0",state="unfinished"}`)

	expect("upgrade finish", "can no longer return to release 0.2.0", "warning: upgrade every host")

	after := expect("status", "n1", "")
	if got, want := strings.Count(before, "\n"), strings.Count(after, "\n"); got != want {
		t.Errorf("status printed %d lines during the upgrade, want %d as afterwards", got, want)
	}
	expect("status -o json", `"upgrade":{"finished":true,"rollback_release":""},"nodes":`, "")
	expectMetric(`coordd_upgrade_state{rollback_release="",state="finished"}`)
	expect("quota set a --holds 5", "set", "new limits: holds 5")
}

func TestUnavailableFeaturesNameUpgradeFinish(t *testing.T) {
	t.Parallel()
	n, env := startUpgradedNode(t)
	const key = "2026-01-01T00:00:00Z/cron/24h"
	// A request that is retried until its timeout would outlast the test.
	for _, command := range []string{
		"quota set a --holds 5", "fence advance --above 100", "job forget j", "job get unknown", "shard forget g",
		"lock unmark j " + key + " --by-time",
	} {
		_, stderr, code := clitest.Coordd(t, env, append(strings.Fields(command), "--timeout", "1h")...)
		if code != exitError || !strings.Contains(stderr, finishCommand) || strings.Contains(stderr, "executed") {
			t.Errorf("%s exited with %d and %q, want 1 and a rejection that names %s", command, code, stderr, finishCommand)
		}
	}

	_, stderr, code := clitest.Coordd(t, env, "lock", "run", "j", "--once", "k", "--ttl", "10m", "--", "true")
	if code != 0 {
		t.Fatalf("lock run --once exited with %d and %q, want 0", code, stderr)
	}
	for _, command := range []string{"job ls", "job get j"} {
		_, stderr, code := clitest.Coordd(t, env, strings.Fields(command)...)
		if code != 0 || !strings.Contains(stderr, finishCommand) {
			t.Errorf("%s exited with %d and %q, want 0 and a note that names %s", command, code, stderr, finishCommand)
		}
	}

	for route, want := range map[string]int{
		"POST /quotas/a?holds=5": http.StatusTooManyRequests,
		"POST /fence/advance?above=100&clock=" + time.Now().UTC().Format(time.RFC3339): http.StatusTooManyRequests,
		"DELETE /jobs/j/record":                   http.StatusTooManyRequests,
		"DELETE /marks/j?by_time=true&key=" + key: http.StatusTooManyRequests,
		"DELETE /shards/g":                        http.StatusBadRequest,
	} {
		method, path, _ := strings.Cut(route, " ")
		request, err := http.NewRequestWithContext(t.Context(), method, "http://"+n.HTTP+"/api/v1"+path, nil)
		check(t, err)
		request.Close = true
		response, err := http.DefaultClient.Do(request)
		check(t, err)
		body, err := io.ReadAll(response.Body)
		check(t, err)
		check(t, response.Body.Close())
		if response.StatusCode != want || !strings.Contains(string(body), finishCommand) {
			t.Errorf("%s returned %d %s, want %d and %s", route, response.StatusCode, body, want, finishCommand)
		}
	}

	cl, err := client.Connect(t.Context(), n.NATSURL(), client.WithTimeout(time.Hour))
	check(t, err)
	defer cl.Close()
	if _, err := cl.ForgetJob(t.Context(), "j"); err == nil || !strings.Contains(err.Error(), finishCommand) {
		t.Errorf("ForgetJob returned %v, want an error that names %s", err, finishCommand)
	}
}

func TestCheckClusterReportsUpgrade(t *testing.T) {
	t.Parallel()
	type reports = [3]*coorddv1.UpgradeStatus
	finished := &coorddv1.UpgradeStatus{Finished: true}
	held := &coorddv1.UpgradeStatus{RollbackRelease: "0.4.0"}
	outdated := &coorddv1.UpgradeStatus{RollbackRelease: "0.3.0"}
	for name, test := range map[string]struct {
		reports      reports
		otherCluster bool // n3 belongs to another cluster
		want         string
	}{
		"old nodes":          {},
		"empty report":       {reports: reports{{}}},
		"old leader":         {reports: reports{nil, held, nil}, want: upgradeReminder("0.4.0")},
		"n1 replays its log": {reports: reports{outdated, held, held}, want: upgradeReminder("0.4.0")},
		"lagging members":    {reports: reports{held, finished, held}, want: "finished"},
		"another cluster":    {reports: reports{nil, nil, finished}, otherCluster: true},
	} {
		now := time.Now()
		nodes := healthy(now)
		for i, n := range nodes {
			n.Upgrade = test.reports[i]
		}
		nodes[0].AppliedIndex--
		if test.otherCluster {
			nodes[2].Cluster = &coorddv1.ClusterInfo{Id: "other"}
		}
		st := assembled(nodes)
		report := checkCluster(st, map[string]time.Duration{"n1": 0}, now)
		if report.Result != checkOK {
			t.Errorf("%s: checkCluster returned the result %s, want ok", name, report.Result)
		}
		want := []namedCheck{}
		if test.want != "" {
			want = append(want, namedCheck{Name: "upgrade", Result: checkOK, Message: test.want})
		}
		got := slices.DeleteFunc(report.Checks, func(c namedCheck) bool { return c.Name != "upgrade" })
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("%s: the upgrade check differs (-want +got):\n%s", name, diff)
		}

		text, err := json.Marshal(st)
		check(t, err)
		var fields map[string]any
		check(t, json.Unmarshal(text, &fields))
		if _, has := fields["upgrade"]; has != (test.want != "") {
			t.Errorf("%s: the status has the field upgrade: %t, want %t", name, has, !has)
		}
	}
}
