package sim

import (
	"fmt"
	"os"
	"strconv"
	"testing"

	"github.com/coordd/coordd/internal/daemon/gauges"
	"github.com/coordd/coordd/internal/test/alertcheck"
	"github.com/coordd/coordd/pkg/metrics"
)

// maxShardTimelines bounds the memory of a long run.
const maxShardTimelines = 400

// TestShardStates compares the state of a shard group, and the shipped alerts, with the work that its
// shards do. COORDD_STATE_SEED is the offset of the first seed, and COORDD_STATE_SEEDS their number.
func TestShardStates(t *testing.T) {
	t.Parallel()
	first := FirstShardStateSeed + shardSetting(t, "COORDD_STATE_SEED", 0)
	count := shardSetting(t, "COORDD_STATE_SEEDS", uint64(len(shardEpisodes)))
	total := newReport()
	var timelines []*alertcheck.Timeline
	used := cpu(t)
	for seed := first; seed < first+count; seed++ {
		timeline := alertcheck.New(fmt.Sprint("seed-", seed))
		named := seed/uint64(len(shardEpisodes))%2 == 0
		report, err := Run(Options{Seed: seed, scrapeShards: func(s shardScrape) {
			if err := addShardScrape(timeline, s, named, seed, total.Ops); err != nil {
				t.Fatal(err)
			}
		}})
		if err != nil {
			t.Error(err)
			continue
		}
		total.add(report)
		timelines = append(timelines, timeline)
		if len(timelines) == maxShardTimelines {
			checkShardAlerts(t, timelines)
			timelines = nil
		}
	}
	checkShardAlerts(t, timelines)
	t.Logf("%d seeds from %d: %v of virtual time in %v of CPU time\n%v",
		count, first, total.Virtual, cpu(t)-used, total.Ops)
	if count >= 300 {
		demandShardStateCoverage(t, &total)
	}
	if !alertcheck.Available() {
		t.Log("the alerts were not checked, because promtool is not in PATH; use internal/test/e2e/prometheus.sh")
	}
}

// checkShardAlerts evaluates the shipped rules, if promtool is available.
func checkShardAlerts(t *testing.T, timelines []*alertcheck.Timeline) {
	t.Helper()
	if !alertcheck.Available() || len(timelines) == 0 {
		return
	}
	if err := alertcheck.Check(t.Context(), t.TempDir(), timelines...); err != nil {
		t.Error(err)
	}
}

func shardSetting(t *testing.T, name string, fallback uint64) uint64 {
	text := os.Getenv(name)
	if text == "" {
		return fallback
	}
	n, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		t.Fatalf("%s is %q, want a number", name, text)
	}
	return n
}

// addShardScrape adds the daemon's gauges and the model's expectations to a timeline.
func addShardScrape(timeline *alertcheck.Timeline, s shardScrape, named bool, seed uint64, ops map[string]int) error {
	if err := timeline.Scrape(s.leader, metrics.State{Shards: gauges.Shards(s.groups, named)}); err != nil {
		return err
	}
	expect := func(need alertNeed, subject string, alerts ...string) {
		switch need {
		case alertRequired:
			timeline.Require(subject, alerts...)
			ops["shard states: required "+alerts[0]]++
		case alertForbidden:
			timeline.Forbid(subject, alerts...)
			ops["shard states: forbidden "+alerts[0]]++
		}
	}
	var group string
	if named {
		group = string(shardGroupName(seed))
	}
	expect(s.group, group, "CoorddShardGroupDegraded", "CoorddShardGroupDown", "CoorddShardGroupStopped")
	expect(s.broken, "", "CoorddShardWorkerBroken")
	return nil
}

func demandShardStateCoverage(t *testing.T, total *Report) {
	t.Helper()
	for _, op := range []string{
		"report required", "report forbidden", "failed calls", "successful calls", "failures after an hour",
	} {
		if total.Ops["shard states: "+op] == 0 {
			t.Errorf("the seeds produced no %q, want at least one", op)
		}
	}
}
