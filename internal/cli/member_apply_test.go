package cli

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/raft/memberplan"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
)

func TestMemberListIsParsed(t *testing.T) {
	t.Parallel()
	for _, text := range []string{
		"members:\n  - name: n1\n    address: a:1\n  - {name: 2, address: '[::1]:2', role: standby}\n",
		`{"members":[{"name":"n1","id":"0f","address":"a:1","role":"voter","leader":true,"reachable":true,"metadata":{"zone":"b"}},` +
			`{"name":"2","address":"[::1]:2","role":"standby"}]}`,
	} {
		const want = "[{n1 a:1 voter false false} {2 [::1]:2 standby false false}]"
		if members, err := parseMemberList([]byte(text)); err != nil || fmt.Sprint(members) != want {
			t.Errorf("%s: got %v, %v; want %s", text, members, err, want)
		}
	}
}

func TestMemberListErrorsNameTheCause(t *testing.T) {
	t.Parallel()
	const one = "members:\n- {name: n1, address: 'a:1'}\n"
	for _, c := range []struct{ text, want string }{
		{"", "the member list is empty"},
		{"# comment\n", "the member list is empty"},
		{"---\n", "the member list is empty"},
		{"{}", "the member list is empty"},
		{"members:\n", "the member list is empty"},
		{"members: []\n", "the member list is empty"},
		{"members: n1\n", "line 1: members must be a list"},
		{"n1=a:1\n", "line 1: expected a mapping with the key members"},
		{"peers: []\n", `line 1: unknown key "peers": expected members`},
		{"members:\n\t- n1\n", "line 2 is indented with a tab"},
		{one + one, `line 3: key "members" appears twice`},
		{one + "---\n" + one, "text follows the first YAML document"},
		{one + "- {name: n1, address: 'b:1'}", `line 3: member "n1" is listed twice`},
		{one + "- {name: n2, address: 'A:1'}", `line 3: members "n1" and "n2" have the same address a:1`},
		{one + "- n2", "line 3: expected a mapping with the keys name, address, role"},
		{one + "-", "line 3: expected a mapping"},
		{one + "- {name: n2}", "line 3: a member requires a name and an address"},
		{one + "- {name: [n2], address: 'b:1'}", "line 3: a member requires a name and an address"},
		{one + "- {name: n 2, address: 'b:1'}", `line 3: invalid member name "n 2"`},
		{one + "- {name: n2, address: b}", `line 3: address of "n2": invalid address "b": must be host:port`},
		{one + "- {name: n2, address: 'b:1', role: leader}", `line 3: invalid role "leader"`},
		{one + "- {name: n2, address: 'b:1', role: }", `line 3: invalid role ""`},
		{one + "- {name: n2, address: 'b:1', standby: true}", `line 3: unknown key "standby"`},
		{one + "- name: n2\n  address: b:1\n  name: n3\n", `line 5: key "name" appears twice`},
	} {
		if members, err := parseMemberList([]byte(c.text)); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%q: got %v, %v; want %q", c.text, members, err, c.want)
		}
	}
}

// TestMemberApplySurvivesLostResponse uses a fake leader that executes a removal but never responds
// to it. That happens if the member became the leader after the command had observed the cluster.
func TestMemberApplySurvivesLostResponse(t *testing.T) {
	t.Parallel()
	members := []*coorddv1.Member{
		{Name: "n1", Address: "a:1", Role: "voter", Reachable: true, Leader: true},
		{Name: "n2", Address: "b:1", Role: "voter", Reachable: true},
	}
	leader := &coorddv1.NodeStatus{Name: "n1", Role: "leader", Active: []string{"n1"}, Members: members,
		Reachable: true, NatsConnected: true, DiskFreeBytes: 1 << 30}
	nc := connectToFakeNodes(t, leader)
	var removed atomic.Bool
	_, err := nc.Subscribe("coord.admin.v1.member.*", func(msg *nats.Msg) {
		if strings.HasSuffix(msg.Subject, ".remove") {
			removed.Store(true)
			return
		}
		list := &coorddv1.MemberListReply{Members: members}
		if removed.Load() {
			list.Members = members[:1]
		}
		b, err := proto.Marshal(list)
		if err == nil {
			err = msg.Respond(b)
		}
		if err != nil {
			t.Error(err)
		}
	})
	check(t, err)
	_, err = nc.Subscribe(subjects.Node("n1", "status"), func(msg *nats.Msg) { // the test write
		b, err := proto.Marshal(leader)
		if err := errors.Join(err, msg.Respond(b)); err != nil {
			t.Error(err)
		}
	})
	check(t, err)
	check(t, nc.FlushTimeout(testenv.Timeout))
	var cl *client.Client
	check(t, testenv.Poll("a connection", func() (err error) {
		cl, err = client.Connect(t.Context(), nc.ConnectedUrl(), client.WithTimeout(300*time.Millisecond))
		return err
	}))
	defer cl.Close()

	a := &memberApplier{operator: cl.Operator(), wait: testenv.Timeout, out: io.Discard, notes: io.Discard,
		desired: []memberplan.Member{{Name: "n1", Address: "a:1", Role: memberplan.Voter}},
		plan:    []memberplan.Step{{Action: memberplan.Remove, Name: "n2", Address: "b:1"}}}
	if _, err := a.completeStep(t.Context()); err != nil || !slices.Equal(a.applied, a.plan) {
		t.Errorf("got %v, %v; want %v", a.applied, err, a.plan)
	}
}
