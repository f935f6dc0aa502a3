package client

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/protocol/version"
	"github.com/coordd/coordd/internal/test/testenv"
)

func TestOperatorFinishesUpgrade(t *testing.T) {
	const (
		verified  = "coord.as.v1.ops.upgrade.finish"
		anonymous = "coord.admin.v1.upgrade.finish"
		oldMember = "member n3 runs an earlier release"
		oldLeader = "the leader n2 runs release 0.4.0 or earlier"
	)
	both := []string{verified, anonymous}
	members, err := proto.Marshal(&coorddv1.MemberListReply{Members: []*coorddv1.Member{{Name: "n1"}, {Name: "n2", Leader: true}}})
	check(t, err)
	rejection, err := proto.Marshal(&coorddv1.ErrorReply{Error: coorddv1.NewError(coorddv1.CodeChangeInProgress, oldMember)})
	check(t, err)
	for name, test := range map[string]struct {
		served, denied     []string
		rejects, noLeader  bool
		wantCode, wantText string
		wantRequests       int32
	}{
		"current leader":           {served: both, wantRequests: 1},
		"old permissions":          {served: both, denied: both[:1], wantRequests: 1},
		"old connected node":       {served: both, denied: both, wantCode: coorddv1.CodeDenied, wantText: "upgrade all members first"},
		"not an admin":             {served: both, denied: append([]string{"coord.admin.v1.member.list", "coord.as.v1.ops.member.list"}, both...), wantCode: coorddv1.CodeDenied, wantText: "not permitted"},
		"old member":               {served: both, rejects: true, wantCode: coorddv1.CodeChangeInProgress, wantText: oldMember, wantRequests: 1},
		"old leader":               {wantCode: coorddv1.CodeChangeInProgress, wantText: oldLeader},
		"old leader, audited user": {denied: both[1:], wantCode: coorddv1.CodeChangeInProgress, wantText: oldLeader},
		"no leader":                {noLeader: true},
	} {
		t.Run(name, func(t *testing.T) {
			srv := startNATS(t, &server.Options{Users: []*server.User{
				{Username: "node", Password: "p"},
				{Username: "ops", Password: "p", Permissions: &server.Permissions{Publish: &server.SubjectPermission{Deny: test.denied}}},
			}})
			leader := dialNATS(t, srv, nats.UserInfo("node", "p"))
			response := new(nats.Msg)
			if test.rejects {
				response.Data = rejection
				response.Header = nats.Header{"Nats-Service-Error-Code": {"409"}, "Nats-Service-Error": {oldMember}}
			}
			var requests atomic.Int32
			for _, subject := range test.served {
				_, err := leader.Subscribe(subject, func(m *nats.Msg) {
					requests.Add(1)
					_ = m.RespondMsg(response)
				})
				check(t, err)
			}
			timeout := 200 * time.Millisecond
			if !test.noLeader {
				timeout = testenv.Timeout
				_, err := leader.Subscribe("coord.admin.v1.member.list", func(m *nats.Msg) { _ = m.Respond(members) })
				check(t, err)
			}
			check(t, leader.Flush())

			c := connectTo(t, srv, WithTimeout(testenv.Timeout), WithNATSOptions(nats.UserInfo("ops", "p")))
			op := c.Operator()
			op.cfg.timeout = timeout
			err := op.Do(t.Context(), "upgrade.finish", "", new(coorddv1.UpgradeFinishRequest), new(coorddv1.UpgradeFinishReply))
			switch {
			case test.noLeader:
				if !errors.Is(err, ErrNoLeader) && !errors.Is(err, ErrTimeout) {
					t.Errorf("Do returned %v, want ErrNoLeader or ErrTimeout", err)
				}
			case test.wantCode == "":
				check(t, err)
			case codeOf(err) != test.wantCode || !strings.Contains(err.Error(), test.wantText):
				t.Errorf("Do returned %v, want code %s and the text %q", err, test.wantCode, test.wantText)
			}
			if got := requests.Load(); got != test.wantRequests {
				t.Errorf("the leader received %d requests, want %d", got, test.wantRequests)
			}
		})
	}
}

func TestOperatorChecksTheFinishOfAnEarlierLeader(t *testing.T) {
	finished := &coorddv1.UpgradeStatus{Finished: true}
	for name, test := range map[string]struct {
		follower           *coorddv1.UpgradeStatus // nil if the follower is down
		previous, wantCode string
	}{
		"no upgrade":        {follower: finished},
		"upgraded follower": {follower: &coorddv1.UpgradeStatus{RollbackRelease: "0.5.0"}, wantCode: coorddv1.CodeChangeInProgress},
		"silent follower":   {wantCode: coorddv1.CodeChangeInProgress},
		"earlier upgrade":   {follower: finished, previous: "0.4.0"},
	} {
		t.Run(name, func(t *testing.T) {
			srv := startNATS(t, new(server.Options))
			nodes := dialNATS(t, srv)
			serve := func(subject string, response proto.Message) {
				data, err := proto.Marshal(response)
				check(t, err)
				_, err = nodes.Subscribe(subject, func(m *nats.Msg) { _ = m.Respond(data) })
				check(t, err)
			}
			serve("coord.admin.v1.upgrade.finish", &coorddv1.UpgradeFinishReply{PreviousRelease: test.previous})
			active := []string{"n1", "n2"}
			for i, upgrade := range []*coorddv1.UpgradeStatus{finished, test.follower} {
				if upgrade != nil {
					serve(subjects.ClusterStatus,
						&coorddv1.NodeStatus{Name: active[i], Active: active, ClusterVersion: version.V050, Upgrade: upgrade})
				}
			}
			check(t, nodes.Flush())

			reply := new(coorddv1.UpgradeFinishReply)
			op := connectTo(t, srv, WithTimeout(testenv.Timeout)).Operator()
			err := op.Do(t.Context(), "upgrade.finish", "", new(coorddv1.UpgradeFinishRequest), reply)
			if codeOf(err) != test.wantCode || (err == nil) != (test.wantCode == "") {
				t.Errorf("Do returned %v, want the code %q", err, test.wantCode)
			}
			if want := test.previous != ""; (reply.Warning != "") != want {
				t.Errorf("Do returned the warning %q, want a warning: %t", reply.Warning, want)
			}
		})
	}
}
