package health

import (
	"fmt"
	"math/bits"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
)

type (
	status = *coorddv1.NodeStatus
	nodes  []status
)

const commitIndex = 5 * MaxLag

// newNodes returns a healthy cluster that n1 leads. Each letter is a voter, a standby or a learner.
func newNodes(roles string) (all nodes) {
	var members []*coorddv1.Member
	var names []string
	for i, letter := range roles {
		names = append(names, fmt.Sprint("n", i+1))
		role := map[rune]string{'v': "voter", 's': "standby", 'l': "learner"}[letter]
		members = append(members, &coorddv1.Member{Name: names[i], Role: role})
	}
	for i, name := range names {
		n := &coorddv1.NodeStatus{
			Name: name, Role: "follower", Leader: "n1", Term: 3, Reachable: true, Members: members, Active: names,
			Cluster: &coorddv1.ClusterInfo{Id: "c"}, CommitIndex: commitIndex, AppliedIndex: commitIndex,
			NatsConnected: true, NatsEmbedded: true, DiskFreeBytes: MinFreeBytes,
		}
		for _, other := range slices.Delete(slices.Clone(names), i, i+1) {
			n.NatsRoutes = append(n.NatsRoutes, other)
			n.Links = append(n.Links, &coorddv1.PeerLink{Name: other, Connected: true})
			if i == 0 {
				n.Role = "leader"
				n.Peers = append(n.Peers, &coorddv1.PeerStatus{Name: other, Connected: true, Match: commitIndex})
			}
		}
		all = append(all, n)
	}
	all[0].Role = "leader"
	return all
}

func (all nodes) kill(n status) {
	n.Reachable = false
	if n != all[0] {
		LinkTo(all[0], n.Name).Connected = false
	}
}

func toleranceText(c *Cluster) string {
	if failures, known := c.Tolerance(); known {
		return fmt.Sprint(failures)
	}
	return "unknown"
}

// faults each disqualify the follower n.
var faults = []struct {
	name   string
	code   Code
	inject func(all nodes, n status)
}{
	{"down", Unreachable, nodes.kill},
	{"of another cluster", Unreachable, func(all nodes, n status) {
		n.Cluster.Id = "other"
		PeerOf(all[0], n.Name).Connected = false
	}},
	{"silent and behind", NoStatus, func(all nodes, n status) {
		n.Reachable = false
		all[0].Behind = []string{n.Name}
	}},
	{"removed", Removed, func(_ nodes, n status) { n.Removed = true }},
	{"rejected", Rejected, func(_ nodes, n status) {
		n.RefusedBy = []string{"n1: another directory"}
		n.Leader = ""
	}},
	{"wiped", Uninitialized, func(_ nodes, n status) { n.Blank = true }},
	{"no free byte", DiskFull, func(_ nodes, n status) { n.DiskFreeBytes = 0 }},
	{"little space", DiskFull, func(_ nodes, n status) { n.DiskFreeBytes = MinFreeBytes - 1 }},
	{"unreadable disk", DiskUnreadable, func(_ nodes, n status) { n.DiskFreeUnknown = new(true) }},
	{"stalled disk", DiskStalled, func(_ nodes, n status) { n.DiskStalled = true }},
	{"cannot send", NoLeaderContact, func(all nodes, n status) { PeerOf(all[0], n.Name).Connected = false }},
	{"cannot receive", NoLeaderContact, func(_ nodes, n status) { n.Leader = "" }},
	{"recovering", Recovering, func(_ nodes, n status) { n.Recovering = true }},
	{"stores late", Behind, func(all nodes, n status) { all[0].Behind = []string{n.Name} }},
	{"lacks many entries", Behind, func(all nodes, n status) { PeerOf(all[0], n.Name).Match = 1 }},
	{"applies late", Behind, func(_ nodes, n status) { n.AppliedIndex = 1 }},
	{"sees no commit", Behind, func(_ nodes, n status) { n.CommitStall = durationpb.New(time.Minute) }},
	{"no NATS", NoNATS, func(_ nodes, n status) { n.NatsConnected = false }},
	{"stopping", Stopping, func(_ nodes, n status) {
		n.Stopping = true
		n.NatsConnected = false
		n.NatsRoutes = nil
	}},
}

func TestEveryFaultAffectsEveryDecision(t *testing.T) {
	t.Parallel()
	for _, f := range faults {
		for roles, tolerance := range map[string]int{"vvv": 0, "vvvvv": 1} {
			all := newNodes(roles)
			f.inject(all, all[1])
			c := Assess(all)
			fault := c.Member("n2").fault()
			if fault == nil || fault.Code != f.code {
				t.Fatalf("%s: the fault of n2 is %+v, want %s", f.name, fault, f.code)
			}
			if got := toleranceText(c); got != fmt.Sprint(tolerance) || c.State != Degraded {
				t.Errorf("%s in %s: the cluster is %s and tolerates %s, want degraded and %d", f.name, roles, c.State, got, tolerance)
			}
			if slices.Contains(c.Successors(), "n2") {
				t.Errorf("%s: Successors returned %v, want no n2", f.name, c.Successors())
			}
			for name, check := range map[string]func(string) error{
				"CheckStop": c.CheckStop, "CheckRemove": c.CheckRemove, "CheckLeave": c.CheckLeave,
			} {
				if err := check("n2"); err != nil {
					t.Errorf("%s in %s: %s of the faulty member returned %v, want nil", f.name, roles, name, err)
				}
				allowed := tolerance > 0 || name == "CheckLeave" && f.code == Stopping
				for _, other := range []string{"n1", "n3"} {
					if err := check(other); (err == nil) != allowed || err != nil && !strings.Contains(err.Error(), fault.Text) {
						t.Errorf("%s in %s: %s(%s) returned %v, want allowed=%v or the cause", f.name, roles, name, other, err, allowed)
					}
				}
			}
		}
	}
}

func TestStateAndTolerance(t *testing.T) {
	t.Parallel()
	loseLeader := func(all nodes) {
		for _, n := range all {
			n.Role = "follower"
			n.Leader = ""
			n.NatsConnected = false
		}
	}
	for _, c := range []struct {
		name, roles string
		change      func(nodes)
		want        string
	}{
		{"single", "v", func(nodes) {}, "healthy 0"},
		{"three", "vvv", func(nodes) {}, "healthy 1"},
		{"five", "vvvvv", func(nodes) {}, "healthy 2"},
		{"one standby", "vvs", func(nodes) {}, "healthy 1"},
		{"one possible leader", "vss", func(nodes) {}, "healthy 0"},
		{"learner down", "vvvl", func(n nodes) { n.kill(n[3]) }, "degraded 1"},
		{"followers apart", "vvv", func(n nodes) { LinkTo(n[1], "n3").Connected = false }, "degraded 0"},
		{"one route missing", "vvv", func(n nodes) { n[1].NatsRoutes = []string{"n1"} }, "degraded 0"},
		{"two of five apart", "vvvvv", func(n nodes) { LinkTo(n[1], "n3").Connected = false }, "degraded 2"},
		{"relayed status", "vvv", func(n nodes) { n[1].ToldBy = "n3" }, "healthy 1"},
		{"diverged", "vvv", func(n nodes) { n[1].Replica = &coorddv1.ReplicaStatus{Result: "differs"} }, "healthy 1"},
		{"full leader", "vvv", func(n nodes) { n[0].DiskFreeBytes = 0 }, "degraded 0"},
		{"two faults", "vvv", func(n nodes) { n.kill(n[1]); n[2].DiskFreeBytes = 0 }, "failing 0"},
		{"no commits", "vvv", func(n nodes) { n[0].CommitStall = durationpb.New(time.Minute) }, "stalled 0"},
		{"silent follower", "vvv", func(n nodes) { n[1].Reachable = false }, "degraded unknown"},
		{"silent followers", "vvv", func(n nodes) { n[1].Reachable, n[2].Reachable = false, false }, "unknown unknown"},
		{"silent learner", "vvvl", func(n nodes) { n[3].Reachable = false }, "degraded 1"},
		{"silent leader", "vvv", func(n nodes) { n[0].Reachable, n[0].Role = false, "" }, "unknown unknown"},
		{"election", "vvv", loseLeader, "no_leader unknown"},
		{"minority", "vvv", func(n nodes) { loseLeader(n); n.kill(n[1]); n.kill(n[2]) }, "no_quorum unknown"},
		{"down and wiped", "vvv", func(n nodes) { loseLeader(n); n.kill(n[1]); n[2].Blank = true }, "no_quorum 0"},
	} {
		all := newNodes(c.roles)
		c.change(all)
		cluster := Assess(all)
		if got := fmt.Sprint(cluster.State, " ", toleranceText(cluster)); got != c.want {
			t.Errorf("%s: the state and the tolerance are %q, want %q", c.name, got, c.want)
		}
		if unknown := cluster.Document().FailureTolerance == nil; unknown != strings.HasSuffix(c.want, "unknown") {
			t.Errorf("%s: the document's tolerance is null: %v, want %q", c.name, unknown, c.want)
		}
	}
}

func TestStopAndRemovalOfFirstMember(t *testing.T) {
	t.Parallel()
	const allowed = "<nil>"
	for _, c := range []struct {
		roles        string
		down         []int
		stop, remove string
	}{
		{"v", nil, "cannot elect a leader", allowed},
		{"vv", nil, "cannot elect a leader", allowed},
		{"vvl", nil, "cannot elect a leader", allowed},
		{"vss", nil, "cannot elect a leader", allowed}, // Raft rejects the removal
		{"vvs", nil, allowed, allowed},
		{"vvvv", []int{3}, "n4 is unreachable", allowed},
		{"vvvl", []int{2}, "n3 is unreachable", "1 of 2 voters healthy and 2 required"},
		{"vvvvv", []int{3, 4}, "n4 is unreachable and n5 is unreachable", "start, replace or remove n4, n5 first"},
		{"vsssv", []int{4}, "n5 is unreachable", "could not elect a leader"},
	} {
		all := newNodes(c.roles)
		for _, i := range c.down {
			all.kill(all[i])
		}
		cluster := Assess(all)
		if err := cluster.CheckStop("n1"); !strings.Contains(fmt.Sprint(err), c.stop) {
			t.Errorf("%s without %v: CheckStop returned %v, want %q", c.roles, c.down, err, c.stop)
		}
		if err := cluster.CheckRemove("n1"); !strings.Contains(fmt.Sprint(err), c.remove) {
			t.Errorf("%s without %v: CheckRemove returned %v, want %q", c.roles, c.down, err, c.remove)
		}
	}
}

func TestStandbyKeepsAHealthyLeader(t *testing.T) {
	t.Parallel()
	for roles, want := range map[string]string{"vvv": "<nil>", "vvs": "because n2 is unreachable"} {
		all := newNodes(roles)
		all.kill(all[1])
		if err := Assess(all).CheckStandby("n1"); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s without n2: CheckStandby returned %v, want %q", roles, err, want)
		}
	}
}

func TestStopWaitsForUncommittedChange(t *testing.T) {
	t.Parallel()
	all := newNodes("vvv")
	all[0].Proposed = all[0].Active
	if err := Assess(all).CheckStop("n2"); !strings.Contains(fmt.Sprint(err), "not committed") {
		t.Errorf("CheckStop during a membership change returned %v, want a rejection", err)
	}
}

// Stopping members have closed their NATS servers, so the last one cannot reach a quorum over NATS.
func TestMembersLeaveTogether(t *testing.T) {
	t.Parallel()
	all := newNodes("vvv")
	for i, n := range all {
		n.Stopping = i > 0
		n.NatsConnected = false
		n.NatsRoutes = nil
	}
	if err := Assess(all).CheckLeave("n2"); err != nil {
		t.Errorf("CheckLeave while another member stops returned %v, want nil", err)
	}
	all[2].DiskStalled = true
	if err := Assess(all).CheckLeave("n2"); err == nil {
		t.Error("CheckLeave while a member with a stalled disk stops returned nil, want a rejection")
	}
}

// TestToleranceSurvivesEveryCombination compares the formula with a search over all sets of failures.
func TestToleranceSurvivesEveryCombination(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 2))
	for range 2000 {
		roles := []string{"vvv", "vvs", "vvvv", "vvvvv", "vvvss", "vvvvvvv"}[random.IntN(6)]
		all := newNodes(roles)
		for range random.IntN(4) {
			links := all[random.IntN(len(all))].Links
			links[random.IntN(len(links))].Connected = false
		}
		c := Assess(all)
		tolerance, _ := c.Tolerance()
		for failed := uint(1); failed < 1<<len(all); failed++ {
			var left []*Member
			for i, m := range c.Members {
				if failed&(1<<i) == 0 {
					left = append(left, m)
				}
			}
			serves := slices.ContainsFunc(left, func(m *Member) bool { return m.mayLead() && votes(m, left) >= c.Quorum })
			if bits.OnesCount(failed) <= tolerance && !serves {
				t.Fatalf("%s with %v tolerates %d failures, but has no leader without the set %b", roles, c.Causes(), tolerance, failed)
			}
		}
	}
}
