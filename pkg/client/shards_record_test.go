package client

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/verb"
)

func wantShardGroups(t *testing.T, c *Client, want ...ShardsSummary) {
	t.Helper()
	var got []ShardsSummary
	for g, err := range c.ListShards(t.Context(), "") {
		if err != nil {
			t.Fatalf("ListShards returned %v, want success", err)
		}
		got = append(got, g)
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("ListShards (-want +got):\n%s", diff)
	}
}

func TestShardsRecordOutlastsCrashedWorker(t *testing.T) {
	bubble(t, func(t *testing.T) {
		rig := newWatchRig(t)
		c := rig.connect(t)
		worker := rig.connect(t)
		report := &coorddv1.ShardReportRequest{Group: "g", Count: 4, Worker: "a", Phase: coorddv1.ShardEntry_ACTIVE,
			Failing: 1, Failures: []*coorddv1.ShardFailure{{Shard: 3, Error: "disk full"}}}
		err := worker.Operator().Execute(t.Context(), verb.ShardReport.Name, "", report, new(coorddv1.ShardReportReply))
		if err != nil {
			t.Fatalf("shard.report returned %v, want success", err)
		}
		if err := worker.Close(); err != nil { // without an exit report
			t.Fatalf("Close returned %v, want success", err)
		}
		info, err := c.ShardsInfo(t.Context(), "g")
		want := ShardsInfo{Name: "g", State: ShardsDown, RecordedCount: 4, Reports: []ShardReport{{
			Worker: "a", Origin: "a", Phase: ShardActive, Crashed: true,
			Failing: 1, Failures: []ShardFailure{{Shard: 3, Error: "disk full"}},
		}}}
		if diff := cmp.Diff(want, info, cmpopts.IgnoreTypes(time.Time{})); err != nil || diff != "" {
			t.Errorf("ShardsInfo returned error %v and (-want +got):\n%s", err, diff)
		}
		wantShardGroups(t, c, ShardsSummary{Name: "g", State: ShardsDown, RecordedCount: 4, Crashes: 1})
		for _, want := range []bool{true, false} {
			if got, err := c.ForgetShards(t.Context(), "g"); got != want || err != nil {
				t.Errorf("ForgetShards returned %t and %v, want %t", got, err, want)
			}
		}
		wantShardGroups(t, c)
	})
}

func TestShardsListFromLocksMatchesTheLeader(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newWatchRig(t).connect(t)
		for _, name := range []string{"shards/a/m/w", "shards/a/s/0", "shards/a-b/m/w", "shards/empty/s/0"} {
			if _, err := c.Lock(t.Context(), name, Meta(map[string]string{"shards.count": "1"})); err != nil {
				t.Fatalf("Lock(%q) returned %v, want success", name, err)
			}
		}
		want := []ShardsSummary{
			{Name: "a-b", State: ShardsDegraded, Count: 1, Workers: 1, Unowned: 1},
			{Name: "a", State: ShardsOK, Count: 1, Workers: 1},
		}
		wantShardGroups(t, c, want...)
		got, err := c.shardsFromLocks(t.Context(), "")
		if diff := cmp.Diff(want, got); err != nil || diff != "" {
			t.Errorf("shardsFromLocks returned error %v and (-want +got):\n%s", err, diff)
		}
		if _, err := c.ForgetShards(t.Context(), "a"); codeOf(err) != coorddv1.CodeLocked {
			t.Errorf("ForgetShards of a running group returned %v, want LOCKED", err)
		}
	})
}
