package machine

import (
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestShardIndexesMatchScans(t *testing.T) {
	t.Parallel()
	c := newCrowd(t, 1)
	for range 400 {
		c.step()
		g := c.m.shards.edit(groupKey("ns", "g"))
		worker, count := c.m.oldestMember(g)
		if wantWorker, wantCount := c.m.oldestExaminedMember(g); worker != wantWorker || count != wantCount {
			t.Fatalf("oldestMember returned %q with count %d, want %q with %d", worker, count, wantWorker, wantCount)
		}
	}
	v := c.m.View()
	record, _ := v.ShardRecord("ns", "g")
	if len(record.Entries) < 2 {
		t.Fatalf("the group has %d entries, want several", len(record.Entries))
	}
	for _, e := range record.Entries {
		if diff := cmp.Diff(record.RelevantTo(e.Worker, e.Origin), v.RelevantShardEntries("ns", "g", e.Session)); diff != "" {
			t.Errorf("RelevantShardEntries returned other entries for session %d (-want +got):\n%s", e.Session, diff)
		}
	}
	if got := v.RelevantShardEntries("ns", "g", 0); got != nil {
		t.Errorf("RelevantShardEntries returned %d entries for an unknown session, want none", len(got))
	}
}
