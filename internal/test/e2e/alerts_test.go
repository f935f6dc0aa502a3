//go:build e2e

package e2e

import (
	"context"
	"flag"
	"fmt"
	"maps"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
)

var flagAlertsFaster = flag.Float64("alerts.faster", 60, "factor by which the durations in the rules are shortened")

// notCaused lists the alerts that take too long to trigger in this test. Only alerts_test.yml
// covers them.
var notCaused = map[string]string{
	"CoorddLogNotCut":      "requires a log of two million entries",
	"CoorddMarksNearQuota": "requires 80,000 completed jobs",
}

// firedAlert is an alert that a fault caused.
type firedAlert struct {
	alert, cluster, fault string
	begun                 time.Time
	after                 time.Duration // time until it fired; 0 if it has not
}

// alertMonitor records when each alert first fires after its fault.
type alertMonitor struct {
	p *prometheus

	mu    sync.Mutex
	fired []*firedAlert
}

// watch polls the alerts until the test ends.
func (w *alertMonitor) watch(ctx context.Context) {
	for ctx.Err() == nil {
		now := w.p.alerts()
		w.mu.Lock()
		for _, b := range w.fired {
			if b.after == 0 && now[b.alert+" "+b.cluster] == "firing" {
				b.after = time.Since(b.begun)
			}
		}
		w.mu.Unlock()
		pause(ctx, 250*time.Millisecond)
	}
}

// waitInactive waits until the given alerts are neither firing nor pending.
func (w *alertMonitor) waitInactive(cluster string, alerts ...string) {
	w.p.t.Helper()
	testenv.Eventually(w.p.t, strings.Join(alerts, ", ")+" to resolve on "+cluster, func() bool {
		now := w.p.alerts()
		return now != nil && !slices.ContainsFunc(alerts, func(a string) bool { return now[a+" "+cluster] != "" })
	})
}

// fault waits until the expected alerts are inactive, injects the fault, and returns a function
// that waits for them to fire.
func (w *alertMonitor) fault(what, cluster string, cause func(), alerts ...string) (fired func()) {
	w.p.t.Helper()
	w.waitInactive(cluster, alerts...)
	fired = w.expect(what, cluster, alerts...)
	cause()
	return fired
}

// expect returns a function that waits for the alerts to fire.
func (w *alertMonitor) expect(what, cluster string, alerts ...string) (fired func()) {
	t := w.p.t
	var own []*firedAlert
	for _, a := range alerts {
		own = append(own, &firedAlert{alert: a, cluster: cluster, fault: what, begun: time.Now()})
	}
	w.mu.Lock()
	w.fired = append(w.fired, own...)
	w.mu.Unlock()
	return func() {
		t.Helper()
		for _, b := range own {
			testenv.Eventually(t, b.alert+" to fire on "+cluster+": "+what, func() bool { return w.faultDuration(b) > 0 })
		}
	}
}

func (w *alertMonitor) faultDuration(b *firedAlert) time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	return b.after
}

// report prints the alerts that fired and checks that every rule is covered.
func (w *alertMonitor) report(missing map[string]string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	var b strings.Builder
	fmt.Fprintf(&b, "durations divided by %v\n%-30s %-80s %s", *flagAlertsFaster, "ALERT", "FAULT", "SECONDS UNTIL IT FIRED")
	for _, r := range rules(w.p.t) {
		i := slices.IndexFunc(w.fired, func(b *firedAlert) bool { return b.alert == r.Alert })
		switch why, excused := missing[r.Alert]; {
		case i >= 0:
			fmt.Fprintf(&b, "\n%-30s %-80s %.1f", r.Alert, w.fired[i].fault, w.fired[i].after.Seconds())
		case usesJobMetrics(r.Expr):
			fmt.Fprintf(&b, "\n%-30s see TestAlertsCronJobs", r.Alert)
		case usesShardMetrics(r.Expr):
			fmt.Fprintf(&b, "\n%-30s see TestAlertsShardGroups", r.Alert)
		case usesQuotaMetrics(r.Expr):
			fmt.Fprintf(&b, "\n%-30s see TestAlertsLeakingTenant", r.Alert)
		case notCaused[r.Alert] != "":
			fmt.Fprintf(&b, "\n%-30s NOT CAUSED: %s", r.Alert, why)
		case excused:
			fmt.Printf("SKIPPED: no fault caused %s: %s\n", r.Alert, why) // .ci/run reads this line
		default:
			w.p.t.Errorf("no fault causes %s", r.Alert)
		}
	}
	w.p.t.Log(b.String())
}

// TestAlerts scrapes real nodes with a real Prometheus and triggers each alert with a real fault.
func TestAlerts(t *testing.T) {
	bin := buildBinary(t, "-tags=e2e")
	c := newClusterWith(t, testenv.Plain(), bin, 3)
	between := c.interpose(1, nil, c.Members...)
	c.Configure("--election-timeout-min", "500ms", "--election-timeout-max", "1s") // the host may be busy
	makeDiverge(c.Members[0])
	c.start(c.Members...)
	missing := maps.Clone(notCaused)
	lone := startSingleNode(t, bin, missing)
	addresses := map[string]string{}
	for _, l := range lone {
		addresses[l.job] = l.nd.HTTP
	}
	p := startPrometheus(t, c.Members, addresses, *flagAlertsFaster)
	checkExposition(t, c.Members[0])

	ctx, cancel := context.WithCancel(t.Context())
	w := &alertMonitor{p: p}
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	running.Go(func() { w.watch(ctx) })
	load := &backgroundLoad{urls: c.NATSURLs()}
	running.Go(func() { load.run(ctx) })

	testenv.Eventually(t, "scrapes that cover the range of most rules", func() bool {
		got, err := p.query(fmt.Sprintf("count(sum_over_time(up[1m]) >= 8) == %d", 3+len(lone)))
		return err == nil && len(got) == 1
	})
	testenv.Must(t, testenv.Poll("all alerts to resolve without a fault", func() error {
		now := p.alerts()
		delete(now, "CoorddNoBackup "+scheduledJob) // this fault exists from the start
		if now == nil || slices.Contains(slices.Collect(maps.Values(now)), "firing") {
			return fmt.Errorf("got alerts %v, want none that fires", now)
		}
		return nil
	}))
	p.checkQueries(func(expr string) bool {
		return !usesJobMetrics(expr) && !usesShardMetrics(expr) && !usesQuotaMetrics(expr)
	})

	var loneFired sync.WaitGroup
	for _, l := range lone {
		for _, f := range l.faults {
			lasts, end := context.WithCancel(ctx)
			fired := w.fault(f.what, l.job, func() { running.Go(func() { f.cause(lasts) }) }, f.alerts...)
			loneFired.Go(func() {
				defer end()
				fired()
			})
		}
	}
	scheduled := slices.IndexFunc(lone, func(l *singleNode) bool { return l.job == scheduledJob })
	checkBackupAlerts(w, bin, lone[scheduled].nd)
	(&clusterFaults{w: w, c: c, proxies: between, load: load}).all(missing)
	loneFired.Wait()
	w.report(missing)
}

// checkExposition validates a real scrape with promtool.
func checkExposition(t *testing.T, nd *node) {
	t.Helper()
	cmd := exec.Command("promtool", "check", "metrics")
	_, page := nd.Get("/metrics")
	cmd.Stdin = strings.NewReader(page)
	if out, err := cmd.CombinedOutput(); err != nil || len(out) > 0 {
		t.Errorf("promtool check metrics: %v\n%s", err, out)
	}
}
