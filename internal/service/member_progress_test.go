package service

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/health"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/node"
	"github.com/coordd/coordd/pkg/transport"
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

// Release 0.4.0 rejects the request for the full status, and 0.1.0 rejects both peer requests.
func TestMemberStatusFallsBackForReleasedMembers(t *testing.T) {
	t.Parallel()
	for release, want := range map[string]string{"0.4.0": "from peer", "0.1.0": "n1"} {
		b := newBench(t, Limits{}, Timing{}, func(_ *fakeNode, c *Config) {
			c.RequestPeer = func(_ context.Context, _ raft.MemberID, request []byte) ([]byte, error) {
				if release == "0.4.0" && slices.Equal(request, statusRequest) {
					return proto.Marshal(&coorddv1.NodeStatus{Name: "from peer"})
				}
				return nil, &transport.RemoteError{Text: "unknown request"}
			}
		})
		testenv.Eventually(t, "the status of a member of release "+release, func() bool {
			status, err := b.s.memberStatus(t.Context(), &raft.Member{ID: 2, Name: "n1"}) // n1 responds over NATS
			return err == nil && status.GetName() == want
		})
	}
}

func TestHealthDoesNotWaitForASilentMember(t *testing.T) {
	t.Parallel()
	b, f := memberBench(t)
	f.reachable.Store(true)
	b.node.commit(&raft.Configuration{Members: []raft.Member{{ID: 1, Name: "n1"}, {ID: 2, Name: "n2"}, {ID: 3, Name: "n3"}}})
	b.node.peers.Store(&[]node.PeerStatus{{ID: 2, Name: "n2", Match: 1}, {ID: 3, Name: "n3", Match: 1}})
	testenv.Eventually(t, "a healthy cluster", func() bool { return b.s.Health().State == health.Healthy })

	// A survey that never ends leaves the previous result.
	cache := &b.s.healthCache
	testenv.Eventually(t, "the end of the last survey", func() bool {
		cache.mu.Lock()
		defer cache.mu.Unlock()
		if cache.running != nil {
			return false
		}
		cache.running = make(chan struct{})
		return true
	})
	if c := b.s.Health(); c == nil {
		t.Error("Health during a slow survey returned nil, want the previous result")
	}
}
