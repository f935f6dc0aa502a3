package cli

import (
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/coordd/coordd/pkg/client"
)

func TestShardSummaryShowsUnownedAndStuckShards(t *testing.T) {
	t.Parallel()
	info := client.ShardsInfo{Name: "orders", Count: 8,
		Workers: []client.ShardWorkerInfo{{Name: "a", Leaving: true}, {Name: "b c", Metadata: map[string]string{"zone": "1"}}},
		Shards: []client.ShardInfo{
			{Shard: 0, Owner: "a", Fence: 10, Assigned: "b c", Handover: 7 * time.Second, Stuck: true},
			{Shard: 1, Owner: "a", Fence: 11, Assigned: "b c", Handover: time.Second},
			{Shard: 2, Owner: "b c", Fence: 12, Assigned: "b c"},
			{Shard: 3, Assigned: "b c"}, {Shard: 4, Assigned: "b c"}, {Shard: 5, Assigned: "b c"},
			{Shard: 6, Owner: "old", Fence: 9}, {Shard: 7, Assigned: "b c"},
		}}
	const want = `group "orders" has 8 shards and 2 workers: 4 unowned, 1 moving, 1 stuck
WORKER  STATE    OWNS  SHARDS  METADATA
a       leaving  2     0-1     -
"b c"   active   1     2       zone=1
old     absent   1     6       -

unowned shards: 3-5,7
if they stay unowned, check the log of the assigned worker (see --all)

stuck handovers; stop the owner, or force-release the shard's lock:
SHARD  STATE  OWNER  FENCE  ASSIGNED  WAITING
0      stuck  a      10     "b c"     7.0s
`
	var b strings.Builder
	check(t, printShardSummary(&b, io.Discard, info))
	if b.String() != want {
		t.Errorf("got:\n%s\nwant:\n%s", &b, want)
	}
}

func TestShardSummaryFitsOneScreen(t *testing.T) {
	t.Parallel()
	info := client.ShardsInfo{Name: "orders", Count: 1024}
	for i := range 10 {
		info.Workers = append(info.Workers, client.ShardWorkerInfo{Name: fmt.Sprint("w", i)})
	}
	for i := range info.Count {
		s := client.ShardInfo{Shard: i}
		if i%11 < 10 {
			s.Owner, s.Handover, s.Stuck = fmt.Sprint("w", i%11), time.Minute, true
		}
		info.Shards = append(info.Shards, s)
	}
	var b strings.Builder
	check(t, printShardSummary(&b, io.Discard, info))
	lines := strings.Split(b.String(), "\n")
	if len(lines) > 30 || !strings.Contains(b.String(), "and 921 more; use --all") {
		t.Errorf("got %d lines:\n%s", len(lines), &b)
	}
	for _, line := range lines {
		if len(line) > 80 {
			t.Errorf("a line has %d characters: %s", len(line), line)
		}
	}
}

// Released in 0.5.0 and frozen: scripts parse this layout, whose first line begins with the state.
func TestShardSummaryShowsHealth(t *testing.T) {
	t.Parallel()
	crash := time.Date(2026, 1, 2, 3, 4, 5, 0, time.Local)
	info := client.ShardsInfo{Name: "orders", Count: 3, State: client.ShardsDegraded, Failing: 1,
		Workers: []client.ShardWorkerInfo{
			{Name: "a"}, {Name: "b"}, {Name: "c", Unresponsive: true}, {Name: "d", CrashLooping: true},
		},
		Shards: []client.ShardInfo{
			{Shard: 0, Owner: "b"}, {Shard: 1, Owner: "c", Stalled: true}, {Shard: 2, Owner: "d", Stalled: true},
		},
		Reports: []client.ShardReport{
			{Worker: "d", Crashed: true, CrashedAt: crash, Failing: 1, Failures: []client.ShardFailure{{Error: "old"}}},
			{Worker: "a", Phase: client.ShardWaiting, Broken: true, Failing: 1,
				Failures: []client.ShardFailure{{Shard: 2, Error: "disk full"}}},
			{Worker: "b", Phase: client.ShardActive, Failing: 1, Failures: []client.ShardFailure{{Error: "two\nlines"}}},
			{Worker: "b", Phase: client.ShardWaiting}, // a replacement
		}}
	want := `state: DEGRADED - group "orders" has 3 shards and 4 workers: 0 unowned, 0 moving, 0 stuck
WORKER  STATE    OWNS  SHARDS  METADATA
a       waiting  0     -       -
b       active   1     0       -
c       active   1     1       -
d       active   1     2       -

failing: 1 shard
stalled shards: 1-2

HEALTH         WORKER  FAILING
broken         a       1
failing        b       1
unresponsive   c       0
crash-looping  d       0

SHARD  WORKER  ERROR
0      b       "two\nlines"
2      a       "disk full"

`
	at := crash.Format(time.RFC3339)
	want += fmt.Sprintf("%-*s  WORKER\n%s  d\n", len(at), "CRASHED", at)
	var b strings.Builder
	check(t, printShardSummary(&b, io.Discard, info))
	if diff := cmp.Diff(want, b.String()); diff != "" {
		t.Errorf("printShardSummary wrote other text (-want +got):\n%s", diff)
	}
}

// Released in 0.5.0 and frozen, like the layout of a group with workers.
func TestShardSummaryShowsGroupWithoutWorkers(t *testing.T) {
	t.Parallel()
	info := client.ShardsInfo{
		Name:          "orders",
		State:         client.ShardsDown,
		RecordedCount: 2,
		Reports:       []client.ShardReport{{Worker: "a", Crashed: true}},
	}
	const want = `state: DOWN - group "orders" has no workers
recorded count: 2

CRASHED  WORKER
-        a
`
	var b strings.Builder
	check(t, printShardSummary(&b, io.Discard, info))
	if diff := cmp.Diff(want, b.String()); diff != "" {
		t.Errorf("printShardSummary wrote other text (-want +got):\n%s", diff)
	}
}

// Released in 0.5.0 and frozen: the past crashes of a healthy group go to stderr.
func TestShardSummaryEndsWithWorkersOfHealthyGroup(t *testing.T) {
	t.Parallel()
	const summary = `state: OK - group "orders" has 1 shard and 1 worker: 0 unowned, 0 moving, 0 stuck
WORKER  STATE   OWNS  SHARDS  METADATA
a       active  1     0       -
`
	type output struct{ Stdout, Stderr string }
	for name, tc := range map[string]struct {
		report client.ShardReport
		want   output
	}{
		"healthy": {client.ShardReport{Worker: "a"}, output{Stdout: summary}},
		"past crash": {
			client.ShardReport{Worker: "b", Crashed: true},
			output{Stdout: summary, Stderr: "\nCRASHED  WORKER\n-        b\n"},
		},
		"broken worker": {
			client.ShardReport{Worker: "a", Broken: true},
			output{Stdout: summary + "\nHEALTH  WORKER  FAILING\nbroken  a       0\n"},
		},
	} {
		info := client.ShardsInfo{
			Name:    "orders",
			Count:   1,
			State:   client.ShardsOK,
			Workers: []client.ShardWorkerInfo{{Name: "a"}},
			Shards:  []client.ShardInfo{{Owner: "a"}},
			Reports: []client.ShardReport{tc.report},
		}
		var out, errOut strings.Builder
		check(t, printShardSummary(&out, &errOut, info))
		if diff := cmp.Diff(tc.want, output{out.String(), errOut.String()}); diff != "" {
			t.Errorf("%s: printShardSummary wrote other text (-want +got):\n%s", name, diff)
		}
	}
}
