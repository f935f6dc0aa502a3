package cli

import (
	"fmt"
	"strings"
	"testing"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
)

func TestMemberCanStopRequiresHealthyQuorum(t *testing.T) {
	t.Parallel()
	type (
		member = *coorddv1.Member
		status = *coorddv1.NodeStatus
	)
	const allowed = "<nil>"
	healthy := func(member, status) {}
	down := func(_ member, n status) { n.Name = "" }
	for i, c := range []struct {
		roles, stop string
		changeLast  func(member, status)
		want        string
	}{
		{"vvv", "n1", healthy, allowed},
		{"vvv", "n3", down, allowed},
		{"vvvvv", "n1", down, allowed},
		{"vvs", "n1", healthy, allowed},
		{"vl", "n2", healthy, allowed},
		{"vvv", "n9", healthy, "member not found"},
		{"vvl", "n2", healthy, "cannot elect a leader"},
		{"vss", "n1", healthy, "cannot elect a leader"},
		{"vvv", "n1", down, "n3 is unreachable"},
		{"vvv", "n1", func(_ member, n status) { n.Stopping = true }, "n3 is stopping"},
		{"vvvv", "n1", down, "n4 is unreachable"},
		{"vsssv", "n1", down, "n5 is unreachable"},
		{"vvv", "n1", func(_ member, n status) { n.Cluster = &coorddv1.ClusterInfo{Id: "other"} }, "n3 is unreachable"},
		{"vvv", "n1", func(_ member, n status) { n.ToldBy = "n1" }, "n3 is unreachable over NATS"},
		{"vvv", "n1", func(m member, _ status) { m.Reachable = false }, "n3 has no contact"},
		{"vvv", "n1", func(_ member, n status) { n.Leader = "" }, "n3 has no contact"},
		{"vvv", "n1", func(_ member, n status) { n.DiskStalled = true }, "n3 has a stalled or full disk"},
		{"vvv", "n1", func(_ member, n status) { n.DiskFreeBytes = 4096 }, "n3 has a stalled or full disk"},
		{"vvv", "n1", func(_ member, n status) { n.Recovering = true }, "n3 has not caught up"},
		{"vvv", "n1", func(_ member, n status) { n.AppliedIndex = 1 }, "n3 has not caught up"},
		{"vvv", "n1", func(_ member, n status) { n.Links = []*coorddv1.PeerLink{{Name: "n2"}} }, "n2 is not connected with n3"},
	} {
		list := &coorddv1.MemberListReply{Index: 2 * lagWarn}
		var nodes []status
		for k, letter := range c.roles {
			name := fmt.Sprint("n", k+1)
			role := map[rune]string{'v': "voter", 's': "standby", 'l': "learner"}[letter]
			list.Members = append(list.Members, &coorddv1.Member{Name: name, Role: role, Leader: k == 0, Reachable: true})
			nodes = append(nodes, &coorddv1.NodeStatus{Name: name, Leader: "n1", NatsConnected: true, AppliedIndex: list.Index})
		}
		c.changeLast(list.Members[len(nodes)-1], nodes[len(nodes)-1])
		if err := checkStop(list, nodes, c.stop); !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("case %d, stopping %s of %s: got %v, want %q", i, c.stop, c.roles, err, c.want)
		}
	}
}

func TestMemberCanStopRequiresUsableCertificates(t *testing.T) {
	t.Parallel()
	if err := checkRestart(nil); err != nil {
		t.Errorf("checkRestart of a stopped node = %v, want nil", err)
	}
	err := checkRestart(&coorddv1.NodeStatus{Name: "n1", Tls: &coorddv1.TLSStatus{ReloadError: "wrong key"}})
	if !strings.Contains(fmt.Sprint(err), "wrong key") {
		t.Errorf("checkRestart after a failed reload = %v, want the reload error", err)
	}
}
