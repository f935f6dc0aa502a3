//go:build linux

package fencedb

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
)

const (
	healthyHosts   = 6
	panickingShard = 7

	// A bad host periodically gets its share again, so the test averages over a period.
	containmentTime = 2 * time.Minute
	measuredPeriod  = 30 * time.Second
	minRunning      = 0.95

	restartInterval = time.Second // of the service manager on a host that crashes
)

// TestShardsContainFailures runs a group with a panicking shard, a broken host and two hosts in
// different crash loops. After containmentTime, the share minRunning of the healthy shards must run,
// and the shipped alert must fire. No shard may have two owners, and no stale write may commit.
func TestShardsContainFailures(t *testing.T) {
	r := newShardRun(t)
	prometheus := startPrometheus(t, r.cluster)
	defer r.checkSafety()
	r.step("start the workers", func(r *shardRun) {
		for range healthyHosts {
			r.add()
		}
	})
	prometheus.await(`coordd_shard_groups{state="ok"} == 1`)
	prometheus.await(`absent(ALERTS{alertname=~"CoorddShard.*"})`)

	began := machineTime()
	r.store.exec(t, fmt.Sprintf("INSERT INTO shard_poison VALUES (%d)", panickingShard))
	broken := r.launch("broken", hostBroken)
	restartCrashed := r.startCrashLoops(hostCrashesAtStartup, hostCrashesAtWork)
	runUntil := func(offset time.Duration) {
		for machineTime() < began+offset {
			time.Sleep(restartInterval)
			restartCrashed()
		}
	}

	// A paused worker supplies the stale writes.
	runUntil(containmentTime / 6)
	ok(t, r.active[0].Signal(syscall.SIGSTOP))
	runUntil(machineTime() - began + 3*shardTTL)
	ok(t, r.active[0].Signal(syscall.SIGCONT))
	runUntil(containmentTime + measuredPeriod + restartInterval)

	for _, w := range append(slices.Clone(r.active), broken) {
		if !w.Running() {
			t.Errorf("%s exited with %v, want a running worker", w.name, w.Cmd.ProcessState)
		}
	}
	r.checkRunning(began)
	prometheus.await(`ALERTS{alertname="CoorddShardGroupDegraded", alertstate="firing"}`)
	ok(t, testenv.Poll("the group's record", r.checkFailuresReported))
}

// startCrashLoops starts a host for each fault, and returns a function that restarts those that
// have crashed.
func (r *shardRun) startCrashLoops(faults ...hostFault) (restartCrashed func()) {
	latest := map[hostFault]*workerProcess{}
	restartCrashed = func() {
		for _, fault := range faults {
			w := latest[fault]
			if w != nil && w.Running() {
				continue
			}
			if w != nil && w.ExitCode() != crashCode {
				r.t.Fatalf("%s exited with code %d, want %d:\n%s", w.name, w.ExitCode(), crashCode, w.Tail())
			}
			latest[fault] = r.launch(string(fault), fault)
		}
	}
	restartCrashed()
	return restartCrashed
}

// checkRunning checks the share of the healthy shards that ran during measuredPeriod. An ownership
// counts only if it has committed a write.
func (r *shardRun) checkRunning(began time.Duration) {
	var productive []ownership
	for _, w := range r.all {
		w.mu.Lock()
		for _, o := range w.history {
			if o.shard != panickingShard && w.committed[shardToken{o.shard, o.fence}] > 0 {
				productive = append(productive, *o)
			}
		}
		w.mu.Unlock()
	}
	running := func(offset, period time.Duration) float64 {
		return meanOwned(productive, began+offset, began+offset+period) / (shardCount - 1)
	}
	const step = 10 * time.Second
	for offset := time.Duration(0); offset < containmentTime+measuredPeriod; offset += step {
		r.t.Logf("from %5v: %5.1f %% of the healthy shards ran", offset, 100*running(offset, step))
	}
	if got := running(containmentTime, measuredPeriod); got < minRunning {
		r.t.Errorf("%.1f %% of the healthy shards ran after %v, want at least %.0f %%",
			100*got, containmentTime, 100*minRunning)
	}
}

// checkFailuresReported checks that the record shows each fault to an operator.
func (r *shardRun) checkFailuresReported() error {
	info, err := r.observer.ShardsInfo(r.t.Context(), shardGroup)
	if err != nil {
		return err
	}
	if info.State != client.ShardsDegraded {
		return fmt.Errorf("ShardsInfo returned state %q, want %q", info.State, client.ShardsDegraded)
	}
	isPanic := func(f client.ShardFailure) bool {
		return f.Shard == panickingShard && strings.Contains(f.Error, panicValue)
	}
	crashOf := func(fault hostFault) func(client.ShardReport) bool {
		return func(e client.ShardReport) bool { return e.Crashed && strings.HasPrefix(e.Origin, string(fault)) }
	}
	for what, matches := range map[string]func(client.ShardReport) bool{
		"the panic":          func(e client.ShardReport) bool { return slices.ContainsFunc(e.Failures, isPanic) },
		"the broken host":    func(e client.ShardReport) bool { return e.Worker == "broken" && e.Broken },
		"a crash at startup": crashOf(hostCrashesAtStartup),
		"a crash at work":    crashOf(hostCrashesAtWork),
	} {
		if !slices.ContainsFunc(info.Reports, matches) {
			return fmt.Errorf("ShardsInfo returned the reports %+v, want one with %s", info.Reports, what)
		}
	}
	return nil
}
