package gateway_test

import (
	"reflect"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
)

func TestFeedIsRebuiltFromLogAfterRestart(t *testing.T) {
	t.Parallel()
	cfg := nodetest.SingleConfig(t, "n1")
	r := nodetest.Start(t, cfg)
	nodetest.WaitLeader([]*nodetest.Node{r})
	testenv.Eventually(t, "the final format of cursors", r.Service().FormatsSettled)
	fence := r.Do("POST /locks/x?ttl=1h&owner=ann").Want(t, "the acquire", 200, "").Text("fence")
	r.Do("POST /locks/x/force-release?reason=stuck&fence="+fence).Want(t, "the forced release", 200, "")
	before := r.Do("GET /feed?limit=1").Want(t, "the feed", 200, "")
	forced := before.Fields["events"].([]any)[0].(map[string]any)
	if forced["reason"] != "stuck" || forced["time"] == nil {
		t.Fatalf("the latest event: %v", forced)
	}

	r.Cancel()
	testenv.Must(t, r.Wait())
	r = nodetest.Start(t, cfg)
	nodetest.WaitLeader([]*nodetest.Node{r})
	r.Do("POST /sessions").Want(t, "a command in the new term", 200, "")
	if after := r.Do("GET /feed?limit=2"); !reflect.DeepEqual(after.Fields["events"].([]any)[0], forced) {
		t.Errorf("before the restart: %v\nafter: %v", before, after)
	}
	news := r.Do("GET /stale/feed?after=" + before.Text("cursor"))
	if es := news.Fields["events"].([]any); len(es) != 1 || es[0].(map[string]any)["name"] != "n1" || news.Fields["missed"] != false {
		t.Errorf("events since the restart: %v", news)
	}
}
