package main

import (
	"strings"
	"testing"
	"time"
)

func TestQuantile(t *testing.T) {
	values := []float64{1, 2, 3, 4, 5}
	for q, want := range map[float64]float64{0: 1, .5: 3, .9: 5, 1: 5} {
		if got := quantile(values, q); got != want {
			t.Errorf("quantile %v = %v, want %v", q, got, want)
		}
	}
	if got := quantile([]float64{}, .5); got != 0 {
		t.Errorf("quantile of no values = %v, want 0", got)
	}
}

func TestCPUByRole(t *testing.T) {
	before, after := map[int]time.Duration{0: 1, 1: 2, 2: 3}, map[int]time.Duration{0: 11, 1: 102, 2: 33}
	if all, leader, follower := cpuByRole(before, after, 1); all != 140 || leader != 100 || follower != 20 {
		t.Errorf("got %d, %d, %d; want 140, 100, 20", all, leader, follower)
	}
	if all, leader, follower := cpuByRole(before, after, -1); all != 140 || leader != 0 || follower != 0 {
		t.Errorf("without a leader, got %d, %d, %d; want 140, 0, 0", all, leader, follower)
	}
}

func TestSummary(t *testing.T) {
	rate := func(system, workload string, perSec float64) Result {
		return Result{System: system, Workload: workload, Clients: 1, PerSec: perSec}
	}
	slow := rate("coordd", "lock", 40)
	slow.Disk = 10 * time.Millisecond
	rep := &report{Results: []Result{
		rate("etcd", "lock", 100),
		rate("coordd", "lock", 900), rate("coordd", "lock", 200), rate("coordd", "lock", 250),
		rate("coordd", "unawaited", 450), slow,
		{System: "coordd", Workload: "sigterm", Clients: 3, SamplesMs: []float64{30, 10, 20}, Losses: 1, Unanswered: 2},
		{System: "coordd", Workload: "sigterm", Clients: 3, SamplesMs: []float64{250, 40}, Losses: 1, Unanswered: 1, Errs: 4},
		{System: "coordd", Workload: "drain", Clients: 9, Secs: .25},
		{System: "coordd", Workload: "frozen-leader", Clients: 3, WaitsMs: map[string]float64{"python free": 1, "python queued": 2, "js free": 3, "js queued": 4}},
	}}
	var out strings.Builder
	rep.summary(&out, []string{"etcd", "coordd"})
	for start, end := range map[string]string{
		"| lock/1 | coordd | 250 (200-900) |":        "| 2.50 x etcd |",
		"| lock/1+disk=10ms | coordd | 40 (40-40) |": "| 1.00 x coordd |",
		"| unawaited/1 | coordd | 450 (450-450) |":   "| 1.80 x its own lock/1 |",
		"| sigterm/3 | coordd |":                     " 30 | 250 | 250 | 2 | 3 | 4 |",
		"| drain/9 | coordd | 250 (250-250) |":       "|",
		"| frozen-leader/3 | coordd |":               " 1 (1-1) | 2 (2-2) | 3 (3-3) | 4 (4-4) |",
	} {
		_, rest, found := strings.Cut(out.String(), start)
		if row, _, _ := strings.Cut(rest, "\n"); !found || !strings.HasSuffix(row, end) {
			t.Errorf("no row %q ... %q in\n%s", start, end, &out)
		}
	}
}
