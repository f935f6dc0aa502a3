package service

import (
	"slices"
	"strings"
	"testing"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/health"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/node"
)

func TestMemberIsBehindOnceACommittedEntryIsDue(t *testing.T) {
	t.Parallel()
	st := &node.Status{Name: "n1", Durable: 20, Peers: []node.PeerStatus{
		{Name: "n2", Match: 19}, {Name: "n3", Match: 10}, {Name: "n4"}, {Name: "n5", Leaving: true},
	}}
	p := newProgressTracker(nil)
	start := time.Now()
	for _, step := range []struct {
		after  time.Duration
		commit uint64
		want   []string
	}{
		{0, 15, []string{"n4"}},
		{health.MaxDelay - time.Millisecond, 21, []string{"n4"}},
		{health.MaxDelay, 21, []string{"n3", "n4"}},
		{2 * health.MaxDelay, 21, []string{"n1", "n2", "n3", "n4"}},
	} {
		p.sample(start.Add(step.after), step.commit)
		if got := p.behind(st); !slices.Equal(got, step.want) {
			t.Errorf("behind returned %v after %v, want %v", got, step.after, step.want)
		}
	}
}

func TestRemovalNamesTheUnhealthyVoter(t *testing.T) {
	t.Parallel()
	b, f := memberBench(t)
	f.reachable.Store(true)
	b.node.commit(&raft.Configuration{Members: []raft.Member{{ID: 1, Name: "n1"}, {ID: 2, Name: "n2"}, {ID: 3, Name: "n3"}}})
	b.node.peers.Store(&[]node.PeerStatus{{ID: 2, Name: "n2"}, {ID: 3, Name: "n3", Match: 1}})
	for subject, body := range map[string]string{"member.remove": `{"name":"n3"}`, "member.replace": `{"name":"n3","force":true}`} {
		e := b.admin(subject, body).Object("error")
		if text, _ := e["message"].(string); e["code"] != coorddv1.CodeLastVoter || !strings.Contains(text, "n2 has not caught up") {
			t.Errorf("%s of n3 returned %v, want LAST_VOTER because of n2", subject, e)
		}
	}
	b.wantCode("member.remove", `{"name":"n2"}`, "")
}

func TestHealthSurveysTheMembers(t *testing.T) {
	t.Parallel()
	b, f := memberBench(t)
	f.reachable.Store(true)
	b.node.commit(&raft.Configuration{Members: []raft.Member{{ID: 1, Name: "n1"}, {ID: 2, Name: "n2"}, {ID: 3, Name: "n3"}}})
	b.node.peers.Store(&[]node.PeerStatus{{ID: 2, Name: "n2", Match: 1}, {ID: 3, Name: "n3", Match: 1}})
	testenv.Eventually(t, "a healthy cluster", func() bool { return b.s.Health().State == health.Healthy })
}
