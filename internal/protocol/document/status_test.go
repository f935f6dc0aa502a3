package document

import (
	"encoding/json"
	"regexp"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/version"
)

// TestStatusLagIsRelativeToCluster checks a node that has applied up to its own commit index while
// other nodes are further ahead.
func TestStatusLagIsRelativeToCluster(t *testing.T) {
	t.Parallel()
	node := func(name, cluster string, committed, applied uint64) *coorddv1.NodeStatus {
		return &coorddv1.NodeStatus{Name: name, Reachable: true, CommitIndex: committed, AppliedIndex: applied, Cluster: &coorddv1.ClusterInfo{Id: cluster}}
	}
	// Indexes of different clusters are not comparable.
	stranger := node("n9", "another", 900, 899)
	stranger.Lag = 1
	st := NewStatus([]*coorddv1.NodeStatus{node("n1", "ours", 17, 16), node("n2", "ours", 15, 15), node("n3", "ours", 17, 17), stranger, node("n4", "", 0, 0)})
	want := map[string]uint64{"n1": 1, "n2": 2, "n3": 0, "n4": 17, "n9": 1}
	for _, n := range st.Nodes {
		if n.GetLag() != want[n.GetName()] {
			t.Errorf("the lag of %s is %d, want %d", n.GetName(), n.GetLag(), want[n.GetName()])
		}
	}
	if len(st.Nodes) != len(want) {
		t.Errorf("%d nodes, want %d", len(st.Nodes), len(want))
	}
}

// TestStatusMatchesContract checks the fields that external programs read. Nodes may gain further
// fields.
func TestStatusMatchesContract(t *testing.T) {
	t.Parallel()
	first := &coorddv1.NodeStatus{Name: "n2", Id: "7", Role: "leader", Leader: "n2", Reachable: true,
		Cluster: &coorddv1.ClusterInfo{Name: "demo", Leader: "n2"}, Active: []string{"n1", "n2"}, Members: []*coorddv1.Member{{Name: "n1"}}}
	got, err := json.Marshal(NewStatus([]*coorddv1.NodeStatus{first}))
	if err != nil {
		t.Fatal(err)
	}
	rest := regexp.MustCompile(`,"pid":"0"(\{\}|[^{}])*\}`)
	want := `{"cluster":{"id":"","name":"demo","leader":"n2","term":"0","fence":"0","domain":0},` +
		`"nodes":[{"name":"n1","id":"","role":""},{"name":"n2","id":"7","role":"leader"}],"health":{},"active":["n1","n2"],"proposed":null}`
	short := regexp.MustCompile(`"health":\{.*\},"active"`).ReplaceAllString(string(got), `"health":{},"active"`)
	if short = rest.ReplaceAllString(short, "}"); short != want {
		t.Errorf("%s\nwant %s", short, want)
	}
	for _, twice := range []string{`"members"`, `"leader":""`} {
		if strings.Contains(string(got), twice) {
			t.Errorf("%s is in %s", twice, got)
		}
	}
}

// The rollback procedure of the manual searches the whole document for "finished":true.
func TestStatusSeparatesTheFinishesOfTwoReleases(t *testing.T) {
	t.Parallel()
	old := &coorddv1.NodeStatus{ClusterVersion: version.V050, Upgrade: &coorddv1.UpgradeStatus{Finished: true}}
	held := &coorddv1.NodeStatus{ClusterVersion: version.V050, Upgrade: &coorddv1.UpgradeStatus{RollbackRelease: "0.5.0"}}
	finished := &coorddv1.NodeStatus{ClusterVersion: version.Current, Upgrade: old.Upgrade}
	for name, test := range map[string]struct {
		nodes    []*coorddv1.NodeStatus
		rollback string
	}{
		"no upgrade":                {[]*coorddv1.NodeStatus{old, old, old}, ""},
		"first node fails to start": {[]*coorddv1.NodeStatus{old, old}, "0.5.0"},
		"one node upgraded":         {[]*coorddv1.NodeStatus{old, held, old}, "0.5.0"},
		"all nodes upgraded":        {[]*coorddv1.NodeStatus{held, held, held}, "0.5.0"},
		"finished, others lag":      {[]*coorddv1.NodeStatus{old, held, finished}, ""},
		"finished, one is down":     {[]*coorddv1.NodeStatus{finished, finished}, ""},
	} {
		for i, template := range test.nodes {
			n := proto.CloneOf(template)
			n.Active = []string{"n1", "n2", "n3"}
			n.Name = n.Active[i]
			test.nodes[i] = n
		}
		st := NewStatus(test.nodes)
		if got := st.Upgrade().GetRollbackRelease(); got != test.rollback {
			t.Errorf("%s: Upgrade returned the release %q, want %q", name, got, test.rollback)
		}
		doc, err := st.MarshalJSON()
		if want := test.rollback == ""; err != nil || strings.Contains(string(doc), `"finished":true`) != want {
			t.Errorf("%s: MarshalJSON returned %s and %v, want a report of the finish: %t", name, doc, err, want)
		}
	}
}
