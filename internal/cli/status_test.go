package cli

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/document"
)

// assembled combines the nodes' responses into a clusterStatus.
func assembled(nodes []*coorddv1.NodeStatus) *clusterStatus {
	return &clusterStatus{document.NewStatus(nodes)}
}

// TestStatusExplainsUnadmittedNode verifies that the status shows why a node cannot join, because
// it otherwise looks like a regular follower.
func TestStatusExplainsUnadmittedNode(t *testing.T) {
	t.Parallel()
	nodes := healthy(time.Now())
	nodes[1].Leader, nodes[1].Joining = "", "announced to 10.0.0.1:8410: another directory"
	nodes[2].Joining = "announced to 10.0.0.1:8410" // has since joined
	st := assembled(nodes)
	var out strings.Builder
	check(t, st.printProblems(&out))
	if want := "\nn2 has not joined: announced to 10.0.0.1:8410: another directory\n"; out.String() != want {
		t.Errorf("%q, want %q", out.String(), want)
	}
}

func TestStatusNamesDivergedMember(t *testing.T) {
	t.Parallel()
	nodes := healthy(time.Now())
	nodes[1].Replica = &coorddv1.ReplicaStatus{Result: "differs", Index: 7}
	nodes[2].Replica = &coorddv1.ReplicaStatus{Result: "disputed", Index: 7}
	var stdout, stderr strings.Builder
	cmd := statusCommand()
	cmd.SetOut(&stdout)
	cmd.SetErr(&stderr)
	check(t, assembled(nodes).print(cmd))
	if strings.Count(stdout.String(), "follower,diverged") != 1 {
		t.Errorf("status printed %q, want one diverged follower", &stdout)
	}
	if want := "n2 has a state that differs from the majority's at index 7"; !strings.Contains(stderr.String(), want) {
		t.Errorf("status printed the notes %q, want %q", &stderr, want)
	}
}

func TestStatusReportsUnresponsiveLeader(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	check(t, assembled(healthy(time.Now())[1:]).printProblems(&out))
	if !strings.Contains(out.String(), "n1 is the last known leader, but is unreachable") {
		t.Errorf("%q", out.String())
	}
}

func TestStatusRecommendsElectionTimeout(t *testing.T) {
	t.Parallel()
	for trip, want := range map[time.Duration]string{
		15 * time.Millisecond: "",
		40 * time.Millisecond: "\nround-trip time to n3 is 40ms, with an election timeout of 150ms; if this persists, " +
			"set --election-timeout-min 400ms --election-timeout-max 800ms on all members\n",
	} {
		nodes := healthy(time.Now())
		nodes[0].Peers[1].RoundTrip = durationpb.New(trip)
		var out strings.Builder
		check(t, assembled(nodes).printProblems(&out))
		if out.String() != want {
			t.Errorf("%q, want %q", out.String(), want)
		}
	}
}

func TestStatusRecommendsElectionTimeoutForBroadcastTime(t *testing.T) {
	t.Parallel()
	nodes := healthy(time.Now())
	nodes[0].BroadcastP99 = durationpb.New(60 * time.Millisecond)
	var out strings.Builder
	check(t, assembled(nodes).printProblems(&out))
	const want = "\np99 broadcast time is 60ms, with an election timeout of 150ms; if this persists, " +
		"set --election-timeout-min 600ms --election-timeout-max 1.2s on all members\n"
	if out.String() != want {
		t.Errorf("%q, want %q", out.String(), want)
	}
}

func TestStatusIgnoresRoundTripsOfDeposedLeader(t *testing.T) {
	t.Parallel()
	nodes := healthy(time.Now())
	nodes[0].Peers[1].RoundTrip = durationpb.New(time.Second)
	nodes[1].Role = "leader"
	nodes[1].Term++
	var out strings.Builder
	check(t, assembled(nodes).printTimeoutAdvice(&out))
	if out.Len() > 0 {
		t.Errorf("printTimeoutAdvice wrote %q, want no advice", out.String())
	}
}

func TestStatusOmitsRoundTripOfDownMember(t *testing.T) {
	t.Parallel()
	nodes := healthy(time.Now())
	nodes[0].Peers[1].RoundTrip, nodes[0].Peers[1].Connected = durationpb.New(time.Second), false
	st := assembled(nodes)
	var out strings.Builder
	check(t, st.printTimeoutAdvice(&out))
	if reported := out.String() + st.roundTrip("n3"); reported != "" {
		t.Error(reported)
	}
}

// TestStatusReportsRemovedNodesOnce shows a scale-down from five nodes to three. n5 was down during
// its removal, and has not learned of it.
func TestStatusReportsRemovedNodesOnce(t *testing.T) {
	t.Parallel()
	now := time.Now()
	rejected := []string{"n1: not in the configuration", "n2: not in the configuration"}
	st := assembled(append(healthy(now),
		&coorddv1.NodeStatus{Name: "n4", Reachable: true, NatsEmbedded: true, Removed: true, RefusedBy: rejected},
		&coorddv1.NodeStatus{Name: "n5", Reachable: true, NatsEmbedded: true, Active: []string{"n1", "n2", "n3", "n5"}, RefusedBy: rejected}))
	const problem = "n4 and n5 were removed from the cluster but are still running"
	const advice = "stop n4 and n5; a removed node can rejoin only with an empty data directory and --join"
	var out strings.Builder
	check(t, st.printProblems(&out))
	if want := "\n" + problem + "; " + advice + "\n"; out.String() != want {
		t.Errorf("got %q, want %q", out.String(), want)
	}
	for _, c := range checkCluster(st, map[string]time.Duration{"n1": 0}, now).Checks {
		if c.Name == "members" && (c.Result != checkWarn || c.Message != problem || c.Advice != advice) || c.Name != "members" && c.Result != checkOK {
			t.Errorf("check cluster: %+v", c)
		}
	}
}
