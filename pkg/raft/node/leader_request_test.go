package node

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/coordd/coordd/pkg/raft"
)

func TestRequestsToLeaderEndSoonAfterFailover(t *testing.T) {
	for _, test := range []struct {
		name string
		call func(*Node, context.Context) error
		want error
	}{
		{"RequestLeader", func(n *Node, ctx context.Context) error {
			_, err := n.RequestLeader(ctx, nil)
			return err
		}, raft.ErrLeadershipLost},
		{"Forward", func(n *Node, ctx context.Context) error {
			_, err := n.Forward(ctx, nil)
			return err
		}, nil},
		{"SetMetadata", func(n *Node, ctx context.Context) error {
			n.SetMetadata(map[string]string{"zone": "a"})
			return n.await(ctx, func() bool {
				self, _ := n.loop.active.Member(n.cfg.ID)
				return self.Metadata["zone"] == "a"
			})
		}, nil},
		{"EnableStandby", (*Node).EnableStandby, nil},
		{"EnsureConsistency", (*Node).EnsureConsistency, nil},
		{"Leave", (*Node).Leave, nil},
		{"Resign", (*Node).Resign, nil},
	} {
		t.Run(test.name, func(t *testing.T) {
			virtual(t, func(t *testing.T) {
				c, l := newClusterWithLeader(t, 5)
				c.ready()
				c.net.Isolate(l.id)
				ctx, cancel := context.WithTimeout(t.Context(), forwardTimeout-time.Second)
				defer cancel()
				if err := test.call(c.others(l)[0].Node, ctx); !errors.Is(err, test.want) {
					t.Errorf("%s returned %v, want %v", test.name, err, test.want)
				}
			})
		})
	}
}

func TestRequestLeaderWaitsForReachableFormerLeader(t *testing.T) {
	virtual(t, func(t *testing.T) {
		var l *member
		c, l := newClusterWithLeader(t, 3, func(cfg *Config) {
			cfg.OnRequest = func(ctx context.Context, _ raft.MemberID, body []byte) ([]byte, error) {
				err := l.TransferLeadership(ctx, 0)
				time.Sleep(3 * time.Second) // virtual time
				return body, err
			}
		})
		c.ready()
		got, err := c.others(l)[0].RequestLeader(c.ctx(), []byte("a"))
		if err != nil || string(got) != "a" {
			t.Errorf("RequestLeader returned %q, %v; want the former leader's response", got, err)
		}
	})
}

func TestRemovedMemberDoesNotWaitForLeader(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, l := newClusterWithLeader(t, 3)
		c.ready()
		f := c.others(l)[0]
		must(t, f.Leave(c.ctx()))
		if _, err := f.Forward(c.ctx(), nil); !errors.Is(err, ErrRemoved) {
			t.Errorf("Forward returned %v, want ErrRemoved", err)
		}
		<-f.ConsensusContext().Done()
		if _, err := f.RequestLeader(c.ctx(), nil); !errors.Is(err, ErrRemoved) {
			t.Errorf("RequestLeader returned %v, want ErrRemoved", err)
		}
		if err := f.EnsureConsistency(c.ctx()); !errors.Is(err, ErrRemoved) {
			t.Errorf("EnsureConsistency returned %v, want ErrRemoved", err)
		}
	})
}
