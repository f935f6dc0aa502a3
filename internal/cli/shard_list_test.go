package cli

import (
	"fmt"
	"strings"
	"testing"
	"time"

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
			{Shard: 3}, {Shard: 4}, {Shard: 5}, {Shard: 6, Owner: "old", Fence: 9}, {Shard: 7},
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
	check(t, printShardSummary(&b, info))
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
	check(t, printShardSummary(&b, info))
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
