//go:build integration

package cli

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/test/testenv"
)

// statusAt returns the cluster status as seen through the given servers.
func statusAt(t testing.TB, servers ...*nats.Conn) *clusterStatus {
	t.Helper()
	var urls []string
	for _, nc := range servers {
		urls = append(urls, nc.ConnectedUrl())
	}
	c := &clientFlags{urls: urls, timeout: testenv.Timeout, namespace: "default"}
	cl, err := c.connect(t.Context())
	check(t, err)
	defer cl.Close()
	st, err := c.clusterStatus(t.Context(), cl)
	check(t, err)
	return st
}

// statusOf returns a status that includes the responses of all given nodes. The client waits only
// briefly for non-members, so a busy machine can require several attempts.
func statusOf(t testing.TB, nodes ...*coorddv1.NodeStatus) *clusterStatus {
	t.Helper()
	nc := connectToFakeNodes(t, nodes...)
	deadline := time.Now().Add(testenv.Timeout)
	for {
		st := statusAt(t, nc)
		responded := 0
		for _, n := range st.Nodes {
			if n.GetReachable() {
				responded++
			}
		}
		if responded >= len(nodes) {
			return st
		}
		if time.Now().After(deadline) {
			t.Fatalf("status reported %d reachable nodes, want %d", responded, len(nodes))
		}
	}
}

func nodeStatus(name, role string, term uint64, active ...string) *coorddv1.NodeStatus {
	return &coorddv1.NodeStatus{Name: name, Role: role, Term: term, Reachable: true, Active: active,
		Cluster: &coorddv1.ClusterInfo{Name: "demo", Term: term}}
}

// A three-node cluster was shrunk to n1. The removed nodes are still running and respond first.
func TestStatusDoesNotWaitForRemovedNodes(t *testing.T) {
	t.Parallel()
	leader := nodeStatus("n1", "leader", 4, "n1")
	leader.Cluster.Leader = "n1"
	reported := nodeStatus("n2", "follower", 4, "n1")
	reported.Removed = true
	told2 := nodeStatus("n3", "follower", 4, "n1")
	told2.Removed = true
	old := nodeStatus("n3", "follower", 3, "n1", "n2", "n3") // unaware of its removal
	ahead := nodeStatus("n3", "follower", 4, "n1", "n2", "n3")
	for _, tt := range []struct {
		name  string
		nodes []*coorddv1.NodeStatus
	}{
		{"removed first", []*coorddv1.NodeStatus{reported, told2, leader}},
		{"removed last", []*coorddv1.NodeStatus{leader, reported, told2}},
		{"one has an old term", []*coorddv1.NodeStatus{old, reported, leader}},
		{"one has an old configuration", []*coorddv1.NodeStatus{reported, ahead, leader}},
		{"it is of the leader's term", []*coorddv1.NodeStatus{ahead, leader, reported}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			st := statusOf(t, tt.nodes...)
			if st.Cluster.GetLeader() != "n1" || !slices.Equal(st.Active, []string{"n1"}) {
				t.Errorf("leader %q, active %v, want n1 and n1", st.Cluster.GetLeader(), st.Active)
			}
			if got := namesOf(st.Nodes); got != "n1 n2 n3" {
				t.Errorf("nodes %q, want all three", got)
			}
			for _, n := range st.Nodes {
				if !n.GetReachable() {
					t.Errorf("%s is shown as unreachable", n.GetName())
				}
				if n.GetName() == "n2" && !n.GetRemoved() {
					t.Error("n2 is not shown as removed")
				}
			}
		})
	}
}

// The command also waits for proposed members, and lists those that do not respond.
func TestStatusWaitsForProposedMembers(t *testing.T) {
	t.Parallel()
	leader := nodeStatus("n1", "leader", 2, "n1")
	leader.Proposed = []string{"n1", "n2", "n3"}
	st := statusOf(t, nodeStatus("gone", "follower", 1, "gone"), leader, nodeStatus("n2", "follower", 2, "n1"))
	if got := namesOf(st.Nodes); got != "gone n1 n2 n3" {
		t.Fatalf("nodes %q", got)
	}
	for i, want := range []bool{true, true, true, false} {
		if st.Nodes[i].GetReachable() != want {
			t.Errorf("%s reachable %t, want %t", st.Nodes[i].GetName(), !want, want)
		}
	}
}

func namesOf(nodes []*coorddv1.NodeStatus) string { return strings.Join(namesIn(nodes), " ") }

// Two nodes respond with the same name. Both the member and the rejected duplicate must be shown.
func TestStatusShowsDuplicateMember(t *testing.T) {
	t.Parallel()
	leader, member, other := nodeStatus("n1", "leader", 4, "n1", "n2"), nodeStatus("n2", "follower", 4, "n1", "n2"), nodeStatus("n2", "candidate", 4, "n1", "n2")
	member.Pid, other.Pid, other.RefusedBy = 1, 2, []string{"n1: n2 runs twice"}
	for _, n := range []*coorddv1.NodeStatus{leader, member, other} {
		n.NatsConnected, n.NatsEmbedded, n.NatsRoutes = true, true, map[string][]string{"n1": {"n2"}, "n2": {"n1"}}[n.GetName()]
	}
	for _, responses := range [][]*coorddv1.NodeStatus{{leader, member, other}, {other, member, leader}} {
		st := statusOf(t, responses...)
		if len(st.Nodes) != 3 || st.node("n2").GetPid() != 1 || st.Nodes[2].GetPid() != 2 {
			t.Errorf("%v", st.Nodes)
		}
		if checks := checkCluster(st, nil, time.Now()).Checks; strings.Contains(fmt.Sprint(checks), "no route") {
			t.Errorf("%+v", checks)
		}
		if c := checkCluster(st, nil, time.Now()).Checks[0]; c.Result != checkFail || !strings.Contains(c.Message, "n2 is rejected by n1: n2 runs twice") {
			t.Errorf("%+v", c)
		}
	}
}
