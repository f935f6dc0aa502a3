//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/coordd/coordd/internal/test/testenv"
)

const (
	// jobAlertsFaster shortens five minutes to 20 s, which covers an election on a busy host.
	jobAlertsFaster = 15

	// cronTimeout covers the two minutes after which a job that runs every minute is overdue.
	cronTimeout = 2*time.Minute + testenv.Timeout

	firingJobAlerts = `ALERTS{alertname=~"CoorddJob(Failing|Overdue)", alertstate="firing"}`

	// jobAlertStarts is the time at which each pending or firing alert became active.
	jobAlertStarts = `ALERTS_FOR_STATE{alertname=~"CoorddJob(Failing|Overdue)"}`

	// failedRunAlerts outlast the test, because no setting shortens the cluster's 30 minutes.
	failedRunAlerts = `ALERTS{alertname="CoorddJobRunsIncomplete", alertstate="firing", cause="failed"}`
)

// cronScripts are the jobs, by name. The faults last while the file "fault" exists.
var cronScripts = map[string]string{
	"healthy": "sleep 2",
	"failing": "sleep 3; test ! -e fault", // Prometheus scrapes each retry while it runs
	"hanging": "while test -e fault; do sleep 1; done",
	"removed": "true",
}

func usesJobMetrics(expr string) bool { return strings.Contains(expr, "coordd_job") }

// TestAlertsCronJobs runs jobs every minute under Debian's cron, against three nodes with
// --metrics-names and against one node without that setting.
func TestAlertsCronJobs(t *testing.T) {
	requireCron(t)
	bin := buildBinary(t)
	named := newCluster(t, bin, 3)
	named.Configure("--metrics-names")
	unnamed := newCluster(t, bin, 1)
	unnamed.Members[0].Unset("--peers", "--nats-routes")
	clusters := []*cluster{named, unnamed}
	for _, c := range clusters {
		c.Configure(testenv.ChartTimeouts...)
		c.start(c.Members...)
	}
	p := startPrometheus(t, named.Members, map[string]string{"coordd-unnamed": unnamed.Members[0].HTTP}, jobAlertsFaster)

	dir := t.TempDir()
	for _, name := range []string{"fault", "log"} {
		testenv.Must(t, os.WriteFile(filepath.Join(dir, name), nil, 0o600))
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("output of the jobs:\n%s", read(t, filepath.Join(dir, "log")))
		}
	})
	for range 2 { // the second host skips or retries each run
		startCron(t, crontabLines(clusters, dir, "healthy", "failing", "hanging"))
	}
	crontab := startCron(t, crontabLines(clusters, dir, "removed"))
	for _, c := range clusters {
		c.waitForMarks("removed", 1)
	}
	testenv.Must(t, os.Remove(crontab))

	all := []string{
		"CoorddJobFailing coordd failing",
		"CoorddJobFailing coordd-unnamed",
		"CoorddJobOverdue coordd hanging",
		"CoorddJobOverdue coordd removed",
		"CoorddJobOverdue coordd-unnamed",
	}
	p.waitForNamedAlerts("with all faults", jobAlertStarts, all...)
	named.lead(named.Others(named.waitLeader(nil))[0])
	p.waitForNamedAlerts("after a leader transfer", firingJobAlerts, all...)
	p.waitForNamedAlerts("for failed runs", failedRunAlerts,
		"CoorddJobRunsIncomplete coordd failing", "CoorddJobRunsIncomplete coordd-unnamed")
	p.checkQueries(usesJobMetrics)

	// The second crash leaves no leader, so the rules are certain to see a gap in the series.
	leader := named.waitLeader(nil)
	leader.Kill()
	successor := named.waitLeader(leader)
	p.waitForSeries(fmt.Sprintf("coordd_jobs_failing{instance=%q}", successor.HTTP))
	successor.Kill()
	unnamed.Members[0].Kill()
	p.waitForSeries("absent_over_time(coordd_jobs_failing[3s])")
	named.start(leader, successor)
	unnamed.start(unnamed.Members...)
	p.waitForSeries("count(coordd_jobs_failing) == 2")
	p.waitForNamedAlerts("after the leaders crashed", firingJobAlerts, all...)

	testenv.Must(t, os.Remove(filepath.Join(dir, "fault")))
	p.waitForNamedAlerts("after a success", jobAlertStarts,
		"CoorddJobOverdue coordd removed", "CoorddJobOverdue coordd-unnamed")
	for _, c := range clusters {
		c.must(c.operate("job", "forget", "removed"))
		c.waitForMarks("healthy", 3)
	}
	p.waitForNamedAlerts("after job forget", jobAlertStarts)

	// No other alert was ever pending, and no retry or leader change restarted a timer.
	for alert, restarts := range p.waitForNamedAlerts("of the whole test", "changes("+jobAlertStarts+"[1h])", all...) {
		if restarts != 0 {
			t.Errorf("%s restarted %v times, want 0", alert, restarts)
		}
	}
}

// crontabLines returns lines that run each job against each cluster, in the directory dir.
func crontabLines(clusters []*cluster, dir string, jobs ...string) string {
	var b strings.Builder
	for _, c := range clusters {
		for _, variable := range append(c.Profile.Env(c.Profile.App), "COORDD_NATS_URL="+c.NATSURLs()) {
			fmt.Fprintln(&b, variable)
		}
		for _, name := range jobs {
			fmt.Fprintf(&b, "* * * * * cd '%s' && '%s' lock run %s", dir, c.bin, name)
			fmt.Fprintf(&b, " --once-cron '* * * * *' --wait 50s --ttl 2m -- sh -c '%s' >>log 2>&1\n", cronScripts[name])
		}
	}
	return b.String()
}

// waitForMarks waits until a job has completed at least n runs.
func (c *cluster) waitForMarks(name string, n int) {
	c.t.Helper()
	reader, err := c.connectApp(c.t.Context())
	testenv.Must(c.t, err)
	defer reader.Close()
	testenv.Must(c.t, testenv.Poll("cron to run the job "+name, func() error {
		got := 0
		for _, err := range reader.ListMarks(c.t.Context(), name) {
			if err != nil {
				return err
			}
			got++
		}
		if got < n {
			return fmt.Errorf("ListMarks returned %d marks, want at least %d", got, n)
		}
		return nil
	}))
}

// waitForSeries waits until a query returns a series.
func (p *prometheus) waitForSeries(expr string) {
	p.t.Helper()
	testenv.Eventually(p.t, expr, func() bool {
		got, err := p.query(expr)
		testenv.Must(p.t, err)
		return len(got) > 0
	})
}

// waitForNamedAlerts waits until a query returns exactly the alerts in want, which is sorted, and
// returns their values. An alert has the form "ALERT CLUSTER [JOB or GROUP]".
func (p *prometheus) waitForNamedAlerts(when, expr string, want ...string) map[string]float64 {
	p.t.Helper()
	start := time.Now()
	values := map[string]float64{}
	testenv.Must(p.t, testenv.PollFor(cronTimeout, "the alerts "+when, func() error {
		samples, err := p.query(expr)
		if err != nil {
			return err
		}
		var got []string
		for _, s := range samples {
			name := s.labels["job_name"] + s.labels["group_name"]
			alert := strings.TrimSpace(s.labels["alertname"] + " " + s.labels["job"] + " " + name)
			got = append(got, alert)
			values[alert] = s.value
		}
		slices.Sort(got)
		if diff := cmp.Diff(want, got); diff != "" {
			return fmt.Errorf("%s returned other alerts (-want +got):\n%s", expr, diff)
		}
		return nil
	}))
	p.t.Logf("alerts %s, within %.0f s: %q", when, time.Since(start).Seconds(), want)
	return values
}
