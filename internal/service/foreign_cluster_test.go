package service

import (
	"errors"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"google.golang.org/protobuf/types/known/durationpb"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/node"
)

// follower is a member of a known cluster that has no cluster time.
type follower struct{ *fakeNode }

func (follower) ClusterTime() (int64, bool) { return 0, false }

func (f follower) Status() node.Status {
	st := f.fakeNode.Status()
	st.ClusterID = raft.ClusterID{1}
	return st
}

func TestFollowerUnsubscribesWhileItYields(t *testing.T) {
	t.Parallel()
	b := startBench(t, Limits{}, Timing{}, func(f *fakeNode, c *Config) {
		f.follows.Store(true)
		c.Node, c.ExternalNATS = follower{f}, true
	})
	check(t, b.s.Conn().FlushTimeout(testenv.Timeout)) // the server has the subscription to beacons
	own, serving := b.s.Cluster(), durationpb.New(time.Hour)
	for _, step := range []struct {
		name, cluster string
		age           *durationpb.Duration
		responds      bool
	}{
		{"another leader has yielded", "other", nil, true},
		{"only another leader serves", "other", serving, false},
		{"its own leader serves", own, serving, true},
		{"the other leader has yielded again", "other", nil, true},
		{"its own leader has yielded", own, nil, false},
		{"its own leader has resumed", own, serving, true},
	} {
		beacon := &coorddv1.NodeStatus{Uptime: step.age, Cluster: &coorddv1.ClusterInfo{Id: step.cluster}}
		check(t, b.Conn.Publish(verb.BeaconSubject, raw(beacon)))
		testenv.Eventually(t, "the status subscription to match when "+step.name, func() bool {
			_, err := b.Conn.Request(subjects.ClusterStatus, nil, time.Second)
			return step.responds && err == nil || !step.responds && errors.Is(err, nats.ErrNoResponders)
		})
	}
}
