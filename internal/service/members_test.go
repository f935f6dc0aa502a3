package service

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/protocol/health"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/service/peers"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/node"
)

// fakeMembers changes the configuration of a fake node. An added or replaced member stays a learner
// until the test promotes it.
type fakeMembers struct {
	node *fakeNode

	mu     sync.Mutex
	votes  map[raft.MemberID]chan struct{}
	behind atomic.Bool // learners have not caught up

	reachable atomic.Bool  // whether all members respond
	replaced  atomic.Int64 // number of data directories replaced
	broken    error
	stalled   chan struct{} // if not nil, a change commits once this channel is closed
}

func (f *fakeMembers) IDOf(name string) raft.MemberID {
	h := fnv.New64a()
	_, _ = h.Write([]byte(name))
	return raft.MemberID(h.Sum64())
}

// change edits the configuration, rejecting the same changes as the Raft core.
func (f *fakeMembers) change(id raft.MemberID, edit func(c *raft.Configuration, i int) error) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.broken != nil {
		return f.broken
	}
	st := f.node.Status()
	if st.Proposed != nil {
		return raft.ErrChangePending
	}
	c := st.Active.Clone()
	i := len(c.Members)
	for k, m := range c.Members {
		if m.ID == id {
			i = k
		}
	}
	if err := edit(&c, i); err != nil {
		return err
	}
	if stalled := f.stalled; stalled != nil {
		f.node.proposed.Store(&c)
		f.mu.Unlock()
		<-stalled
		f.mu.Lock()
	}
	f.node.commit(&c)
	return nil
}

func (f *fakeMembers) voteOf(id raft.MemberID) chan struct{} {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.votes == nil {
		f.votes = make(map[raft.MemberID]chan struct{})
	}
	if f.votes[id] == nil {
		f.votes[id] = make(chan struct{})
	}
	return f.votes[id]
}

// warmUp continues in the background, as on a real leader, where the pending promotion is part of
// the configuration.
func (f *fakeMembers) warmUp(ctx context.Context, id raft.MemberID) error {
	promoted := make(chan error, 1)
	go func() {
		select {
		case <-f.node.leading.Done():
			return
		case <-f.voteOf(id):
		}
		promoted <- f.change(id, func(c *raft.Configuration, i int) error {
			if i == len(c.Members) {
				return raft.ErrNoMember
			}
			c.Members[i].Learner = false
			return nil
		})
	}()
	select {
	case <-ctx.Done():
		return ctx.Err()
	case err := <-promoted:
		return err
	}
}

func (f *fakeMembers) AddMember(ctx context.Context, m raft.Member, o node.AddOptions) error {
	err := f.change(m.ID, func(c *raft.Configuration, i int) error {
		if i < len(c.Members) {
			return raft.ErrMemberExists
		}
		m.Learner, m.Promote = true, !o.Learner
		c.Members = append(c.Members, m)
		return nil
	})
	if err != nil || o.Learner {
		return err
	}
	return f.warmUp(ctx, m.ID)
}

func (f *fakeMembers) RemoveMember(_ context.Context, id raft.MemberID) error {
	return f.change(id, func(c *raft.Configuration, i int) error {
		if i == len(c.Members) {
			return raft.ErrNoMember
		}
		if v := c.Voters(); len(v) == 1 && v[0] == id {
			return raft.ErrLastVoter
		}
		c.Members = append(c.Members[:i], c.Members[i+1:]...)
		return nil
	})
}

func (f *fakeMembers) ReplaceMember(ctx context.Context, id raft.MemberID, address string) error {
	f.replaced.Add(1)
	err := f.change(id, func(c *raft.Configuration, i int) error {
		c.Members[i].Promote = c.Members[i].Promote || !c.Members[i].Learner
		c.Members[i].Learner, c.Members[i].Incarnation = true, raft.Incarnation{}
		if address != "" {
			c.Members[i].Address = address
		}
		return nil
	})
	if err != nil {
		return err
	}
	return f.warmUp(ctx, id)
}

func (f *fakeMembers) Answers(context.Context, raft.MemberID) bool { return f.reachable.Load() }

func (f *fakeMembers) PromoteMember(_ context.Context, id raft.MemberID) error {
	if f.behind.Load() {
		return node.ErrNotCaughtUp
	}
	return f.change(id, func(c *raft.Configuration, i int) error {
		c.Members[i].Learner = false
		return nil
	})
}

func (f *fakeMembers) SetMemberStandby(_ context.Context, id raft.MemberID, on bool) error {
	return f.change(id, func(c *raft.Configuration, i int) error {
		c.Members[i].Standby = on
		return nil
	})
}

func makeHealthy(st *coorddv1.NodeStatus) {
	st.NatsConnected = true
	st.DiskFreeBytes = health.MinFreeBytes
}

// requestStatus responds to the survey for each member, if the members are reachable.
func (f *fakeMembers) requestStatus(_ context.Context, to raft.MemberID, request []byte) ([]byte, error) {
	if !f.reachable.Load() || !slices.Equal(request, peers.FullStatusRequest) {
		return nil, errors.New("no response")
	}
	st := f.node.Status()
	m, _ := peers.EffectiveConfig(&st).Member(to)
	status := &coorddv1.NodeStatus{Name: m.Name, Reachable: true, Leader: st.LeaderName}
	makeHealthy(status)
	return proto.Marshal(status)
}

// memberBench returns a service that supports membership changes.
func memberBench(t *testing.T) (*bench, *fakeMembers) {
	f := &fakeMembers{}
	b := newBench(t, Limits{}, Timing{}, func(n *fakeNode, c *Config) {
		f.node, c.Members, c.MemberID = n, f, f.IDOf
		c.Describe = makeHealthy
		c.RequestPeer = f.requestStatus
		n.config.Store(&raft.Configuration{Members: []raft.Member{{ID: 1, Name: "n1", Address: "127.0.0.1:1001"}}})
	})
	t.Cleanup(func() { b.node.depose(raft.ErrNotLeader) })
	return b, f
}

func (b *bench) admin(subject, body string) object {
	b.T.Helper()
	return b.Once(subjects.OperatorPrefix+subject, body)
}

// row formats a member for comparison.
func row(o object) string {
	return fmt.Sprint(o["name"], " ", o["role"], " ", o["address"])
}

func (b *bench) rows() (out []string) {
	b.T.Helper()
	for _, m := range b.admin("member.list", `{}`).List("members") {
		out = append(out, row(m))
	}
	return out
}

func (b *bench) wantRows(want ...string) {
	b.T.Helper()
	if got := b.rows(); fmt.Sprint(got) != fmt.Sprint(want) {
		b.T.Errorf("members %v, want %v", got, want)
	}
}

func (b *bench) wantCode(subject, body, code string) {
	b.T.Helper()
	if o := b.admin(subject, body); o.Code() != code {
		b.T.Errorf("%s %s: %v, want %s", subject, body, o, code)
	}
}

func TestMembersAreAddedPromotedReplacedAndRemoved(t *testing.T) {
	t.Parallel()
	b, f := memberBench(t)
	b.wantRows("n1 voter 127.0.0.1:1001")

	// The response is sent once the learner is committed, and promotion continues in the
	// background.
	o := b.admin("member.add", `{"name":"n2","address":"127.0.0.1:1002","metadata":{"zone":"b"}}`)
	m := o.Object("member")
	if row(m) != "n2 learner 127.0.0.1:1002" || m.Object("metadata")["zone"] != "b" {
		t.Fatalf("added: %v", o)
	}
	close(f.voteOf(f.IDOf("n2")))
	testenv.Eventually(t, "the vote of n2", func() bool { return b.rows()[1] == "n2 voter 127.0.0.1:1002" })
	// With a wait, the response reflects the promotion.
	go close(f.voteOf(f.IDOf("n3")))
	o = b.admin("member.add", `{"name":"n3","address":"127.0.0.1:1003","wait":"60s"}`)
	if m := o.Object("member"); row(m) != "n3 voter 127.0.0.1:1003" {
		t.Fatalf("added with a wait: %v", o)
	}
	o = b.admin("member.add", `{"name":"n4","address":"127.0.0.1:1004","learner":true}`)
	if m := o.Object("member"); row(m) != "n4 learner 127.0.0.1:1004" {
		t.Fatalf("added as a learner: %v", o)
	}
	f.behind.Store(true)
	b.wantCode("member.promote", `{"name":"n4"}`, coorddv1.CodeBusy)
	f.behind.Store(false)
	for range 2 { // the second call is a no-op
		if m := b.admin("member.promote", `{"name":"n4"}`).Object("member"); row(m) != "n4 voter 127.0.0.1:1004" {
			t.Fatalf("promoted: %v", m)
		}
	}
	for range 2 {
		if m := b.admin("member.standby", `{"name":"n4"}`).Object("member"); row(m) != "n4 standby 127.0.0.1:1004" {
			t.Fatalf("standby: %v", m)
		}
	}
	b.admin("member.standby", `{"name":"n4","off":true}`)
	b.wantRows("n1 voter 127.0.0.1:1001", "n2 voter 127.0.0.1:1002", "n3 voter 127.0.0.1:1003", "n4 voter 127.0.0.1:1004")

	f.mu.Lock()
	delete(f.votes, f.IDOf("n4"))
	f.mu.Unlock()
	f.reachable.Store(true) // the remaining voters must respond
	o = b.admin("member.replace", `{"name":"n4","address":"127.0.0.1:2004","force":true}`)
	if m := o.Object("member"); row(m) != "n4 learner 127.0.0.1:2004" {
		t.Fatalf("replaced: %v", o)
	}
	o = b.admin("member.remove", `{"name":"n4"}`)
	if m := o.Object("member"); row(m) != "n4 learner 127.0.0.1:2004" {
		t.Fatalf("removed: %v", o)
	}
	b.wantRows("n1 voter 127.0.0.1:1001", "n2 voter 127.0.0.1:1002", "n3 voter 127.0.0.1:1003")
}

// A responsive member keeps its data directory unless the request sets force. A retry does not
// replace the directory again.
func TestMemberReplaceRejectsReachableMember(t *testing.T) {
	t.Parallel()
	b, f := memberBench(t)
	b.admin("member.add", `{"name":"n2","address":"127.0.0.1:1002","learner":true}`)
	f.reachable.Store(true)
	o := b.admin("member.replace", `{"name":"n2","address":"127.0.0.1:2002"}`)
	e := o.Object("error")
	if details := e.Object("details"); e["code"] != coorddv1.CodeMemberExists || details["holder"] != "127.0.0.1:1002" {
		t.Fatalf("got %v, want MEMBER_EXISTS with the member's address", o)
	}
	b.wantRows("n1 voter 127.0.0.1:1001", "n2 learner 127.0.0.1:1002")
	b.admin("member.replace", `{"name":"n2","address":"127.0.0.1:2002","force":true}`)
	b.wantRows("n1 voter 127.0.0.1:1001", "n2 learner 127.0.0.1:2002")
	f.reachable.Store(false)
	b.admin("member.replace", `{"name":"n2","address":"127.0.0.1:3002"}`)
	b.wantRows("n1 voter 127.0.0.1:1001", "n2 learner 127.0.0.1:3002")

	b.admin("member.add", `{"name":"n3","address":"127.0.0.1:1003"}`)
	before := f.replaced.Load()
	if o := b.admin("member.replace", `{"name":"n3"}`); o["error"] != nil || f.replaced.Load() != before {
		t.Errorf("replaced a member that never started: %v", o)
	}
}

// A learner whose node never starts must block neither the response nor its own removal.
func TestLearnerThatNeverStartsBlocksNothing(t *testing.T) {
	t.Parallel()
	b, _ := memberBench(t)
	b.admin("member.add", `{"name":"n2","address":"127.0.0.1:1002","wait":"0.01s"}`).Coded(t, "")
	b.wantRows("n1 voter 127.0.0.1:1001", "n2 learner 127.0.0.1:1002")
	b.admin("member.remove", `{"name":"n2"}`)
	b.wantRows("n1 voter 127.0.0.1:1001")
}

func TestMemberChangeValidation(t *testing.T) {
	t.Parallel()
	b, f := memberBench(t)
	b.admin("member.add", `{"name":"n2","address":"127.0.0.1:1002","learner":true}`)
	for _, c := range []struct{ subject, body, code string }{
		{"member.add", `{"name":"n2","address":"127.0.0.1:1009"}`, coorddv1.CodeMemberExists},
		{"member.add", `{"name":"n3","address":"127.0.0.1:1002"}`, coorddv1.CodeMemberExists},
		{"member.add", `{"name":"n 3","address":"127.0.0.1:1003"}`, coorddv1.CodeBadRequest},
		{"member.add", `{"name":"","address":"127.0.0.1:1003"}`, coorddv1.CodeBadRequest},
		{"member.add", `{"name":"n3"}`, coorddv1.CodeBadRequest},
		{"member.add", `{"name":"n3","address":"127.0.0.1"}`, coorddv1.CodeBadRequest},
		{"member.add", `{"name":"n3","address":":1003"}`, coorddv1.CodeBadRequest},
		{"member.add", `{"name":"n3","address":"127.0.0.1:0"}`, coorddv1.CodeBadRequest},
		{"member.add", `{"name":"n3","address":"127.0.0.1:1003","wait":"2h"}`, coorddv1.CodeBadRequest},
		{"member.add", `{"name":"n3","address":"127.0.0.1:1003","voter":true}`, coorddv1.CodeBadRequest},
		{"member.add", `{"name":"n3","address":"127.0.0.1:1003","cluster":"another"}`, coorddv1.CodeWrongCluster},
		{"member.remove", `{"name":"n3"}`, coorddv1.CodeNotFound},
		{"member.remove", `{}`, coorddv1.CodeNotFound},
		{"member.remove", `{"name":"n1"}`, coorddv1.CodeLastVoter},
		{"member.promote", `{"name":"n3"}`, coorddv1.CodeNotFound},
		{"member.standby", `{"name":"n3"}`, coorddv1.CodeNotFound},
		{"member.standby", `{"name":"n1"}`, coorddv1.CodeBadRequest},
		{"member.replace", `{"name":"n3"}`, coorddv1.CodeNotFound},
		{"member.replace", `{"name":"n1"}`, coorddv1.CodeBadRequest},
		{"member.replace", `{"name":"n2","address":"127.0.0.1:1001"}`, coorddv1.CodeMemberExists},
		{"leader.transfer", `{"to":"n2"}`, coorddv1.CodeBadRequest},
		{"leader.transfer", `{"to":"n3"}`, coorddv1.CodeNotFound},
	} {
		b.wantCode(c.subject, c.body, c.code)
	}
	for _, c := range []struct {
		err  error
		code string
	}{
		{raft.ErrChangePending, coorddv1.CodeChangeInProgress},
		{raft.ErrMemberExists, coorddv1.CodeMemberExists},
		{fmt.Errorf("%w: %w", raft.ErrBusy, raft.ErrTransferring), coorddv1.CodeBusy},
		{context.DeadlineExceeded, coorddv1.CodeTimeout},
		{errors.New("something else"), coorddv1.CodeInternal},
	} {
		f.mu.Lock()
		f.broken = c.err
		f.mu.Unlock()
		b.wantCode("member.add", `{"name":"n3","address":"127.0.0.1:1003"}`, c.code)
		b.wantCode("member.remove", `{"name":"n2"}`, c.code)
	}
	// A node that is unsure of its leadership sends no response.
	f.mu.Lock()
	f.broken = raft.ErrNotLeader
	f.mu.Unlock()
	sub, inbox := b.Inbox()
	check(t, b.Conn.PublishRequest(subjects.OperatorPrefix+"member.remove", inbox, []byte(`{"name":"n2"}`)))
	// Ensures that the previous request has started.
	b.wantCode("member.remove", `{`, coorddv1.CodeBadRequest)
	testenv.Eventually(t, "the request to end", func() bool { return b.s.admission.InFlight(verb.Admin) == 0 })
	b.rows() // any response to it has arrived
	b.silent(sub, "of a node that is not the leader")
	b.wantRows("n1 voter 127.0.0.1:1001", "n2 learner 127.0.0.1:1002")
}

func TestLeaderTransferFailureGivesReason(t *testing.T) {
	t.Parallel()
	b, f := memberBench(t)
	f.node.config.Store(&raft.Configuration{Members: []raft.Member{{ID: 1, Name: "n1"}, {ID: 2, Name: "n2"}}})
	none, failed := fmt.Errorf("handing over: %w: 0002", raft.ErrNoTransferTarget), fmt.Errorf("aborted: %w", node.ErrTransferFailed)
	for _, c := range []struct {
		to   string
		peer node.PeerStatus
		err  error
		want string
	}{
		{"n2", node.PeerStatus{ID: 2, LastContact: 1500 * time.Millisecond}, none, "n2\" is unreachable: no response for 1.5s"},
		{"n2", node.PeerStatus{ID: 2, LastContact: -1}, none, "n2\" is unreachable: no response since"},
		{"n2", node.PeerStatus{ID: 2, SnapshotIndex: 7}, none, "n2\" is receiving a snapshot"},
		{"n2", node.PeerStatus{ID: 2}, failed, "n2\" did not become leader before the timeout; see `coordd status`"},
		{"n2", node.PeerStatus{ID: 2}, raft.ErrTransferring, "transfer to another member is in progress"},
		{"", node.PeerStatus{ID: 2}, none, "no eligible member"},
	} {
		f.node.peers.Store(&[]node.PeerStatus{c.peer})
		f.node.stays.Store(&c.err)
		o := b.admin("leader.transfer", `{"to":"`+c.to+`"}`)
		text := fmt.Sprint(o)
		if o.Code() != coorddv1.CodeBusy || !strings.Contains(text, "n1 remains leader") || !strings.Contains(text, c.want) || strings.Contains(text, "0002") {
			t.Errorf("to %q: %v, want %s", c.to, text, c.want)
		}
	}
}
