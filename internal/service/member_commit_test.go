package service

import (
	"context"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/document"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/protocol/version"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/node"
)

// memberChanges has a valid request for each verb that changes a member of newThreeMemberBench.
var memberChanges = map[*verb.Spec]struct {
	body  string
	retry string // the body of a retry, if it differs
	code  string // of a retry after the commit
}{
	verb.MemberAdd:     {body: `{"name":"n4","address":"h:4"}`, code: coorddv1.CodeMemberExists},
	verb.MemberRemove:  {body: `{"name":"n2"}`, code: coorddv1.CodeNotFound},
	verb.MemberReplace: {body: `{"name":"n2","force":true}`, retry: `{"name":"n2"}`},
	verb.MemberPromote: {body: `{"name":"n3"}`},
	verb.MemberStandby: {body: `{"name":"n2"}`},
}

// newThreeMemberBench has the voters n1 and n2, and the learner n3.
func newThreeMemberBench(t *testing.T) (*bench, *fakeMembers) {
	b, f := memberBench(t)
	f.reachable.Store(true)
	b.node.commit(&raft.Configuration{Members: []raft.Member{
		{ID: 1, Name: "n1", Address: "h:1"},
		{ID: 2, Name: "n2", Address: "h:2", Incarnation: raft.Incarnation{2}},
		{ID: 3, Name: "n3", Address: "h:3", Learner: true},
	}})
	return b, f
}

// stall keeps the next change uncommitted until the test calls commit.
func (f *fakeMembers) stall(t *testing.T) (commit func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	stalled := make(chan struct{})
	f.stalled = stalled
	commit = sync.OnceFunc(func() { close(stalled) })
	t.Cleanup(commit)
	return commit
}

// runBriefly runs an admin request with a short timeout, because the test expects it to wait.
func (b *bench) runBriefly(v *verb.Spec, body string) (proto.Message, *coorddv1.Error) {
	b.T.Helper()
	m := v.NewRequest()
	if bad := document.Decode([]byte(body), m); bad != nil {
		b.T.Fatalf("Decode(%s) returned %v, want nil", body, bad)
	}
	ctx, cancel := context.WithTimeout(context.Background(), 100*time.Millisecond)
	defer cancel()
	return adminHandlers[v].run(ctx, b.s.leadership.Load(), m)
}

// wantMembers checks both reads of the membership.
func (b *bench) wantMembers(when string, want []string) {
	b.T.Helper()
	for _, read := range []string{"member.list", "member.state"} {
		var got []string
		for _, m := range b.admin(read, `{}`).List("members") {
			got = append(got, row(m))
		}
		if !slices.Equal(got, want) {
			b.T.Errorf("%s returned %v %s, want %v", read, got, when, want)
		}
	}
}

func TestMemberChangesCoverEveryVerb(t *testing.T) {
	t.Parallel()
	for v := range adminHandlers {
		if _, covered := memberChanges[v]; !covered && strings.HasPrefix(v.Name, "member.") && !v.NoEffect() {
			t.Errorf("memberChanges lacks %s, want a request for every verb that changes a member", v.Name)
		}
	}
}

func TestMemberChangeHasNoOutcomeUntilItCommits(t *testing.T) {
	t.Parallel()
	for v, change := range memberChanges {
		t.Run(v.Name, func(t *testing.T) {
			t.Parallel()
			b, f := newThreeMemberBench(t)
			retry := change.retry
			if retry == "" {
				retry = change.body
			}
			before := b.rows()
			commit := f.stall(t)
			first, inbox := b.Inbox()
			check(t, b.Conn.PublishRequest(subjects.OperatorPrefix+v.Name, inbox, []byte(change.body)))
			testenv.Eventually(t, "the proposal", func() bool { return b.node.Status().Proposed != nil })

			if response, bad := b.runBriefly(v, retry); bad.GetCode() != coorddv1.CodeTimeout {
				t.Errorf("a retry before the commit returned {%v}, {%v}, want TIMEOUT", response, bad)
			}
			b.wantMembers("before the commit", before)
			b.wantCode("member.add", `{"name":"other","address":"h:9"}`, coorddv1.CodeChangeInProgress)
			b.silent(first, "before the commit")

			commit()
			b.Next(first).Coded(t, "")
			after := b.rows()
			if slices.Equal(after, before) {
				t.Errorf("member.list returned %v after the commit, want a change", after)
			}
			b.wantMembers("after the commit", after)
			b.wantCode(v.Name, retry, change.code)

			// Another leader may have reverted the change.
			b.node.follows.Store(true)
			if response, bad := b.runBriefly(v, retry); response != nil || bad != nil && bad.Code != coorddv1.CodeTimeout {
				t.Errorf("a retry at a deposed leader returned {%v}, {%v}, want no outcome", response, bad)
			}
		})
	}
}

// A leader of an earlier release has lowered its record, and an uncommitted change raises it again.
func TestUpgradeFinishHasNoOutcomeUntilItCommits(t *testing.T) {
	t.Parallel()
	b, _ := newHeldBench(t, machine.CommandVersion)
	testenv.Eventually(t, "the finish", b.s.sm.finished050)
	raised := b.node.config.Load()
	lowered := raised.Clone()
	lowered.Members[1].Version = version.V040
	b.node.proposed.Store(raised)
	b.node.config.Store(&lowered)
	if response, bad := b.runBriefly(verb.UpgradeFinish, `{}`); bad.GetCode() != coorddv1.CodeTimeout {
		t.Errorf("upgrade.finish returned {%v}, {%v} before the commit, want TIMEOUT", response, bad)
	}
	b.node.commit(raised)
	b.wantCode(verb.UpgradeFinish.Name, `{}`, "")
}

// The leader has not heard from n2 since its election, and does not track n3.
func TestMemberListProbesMembersOfUnknownReachability(t *testing.T) {
	t.Parallel()
	b, f := newThreeMemberBench(t)
	b.node.peers.Store(&[]node.PeerStatus{{ID: 2}})
	for _, responds := range []bool{false, true} {
		f.reachable.Store(responds)
		var got []bool
		for _, m := range b.admin("member.list", `{}`).List("members") {
			got = append(got, m["reachable"] == true)
		}
		if want := []bool{true, responds, responds}; !slices.Equal(got, want) {
			t.Errorf("member.list returned reachable %v, want %v", got, want)
		}
	}
}
