package peers

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"google.golang.org/protobuf/types/known/durationpb"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
)

func TestFollowerYieldsWithItsLeader(t *testing.T) {
	t.Parallel()
	m := offlineMonitor(t, n2)
	own, serving := m.Cluster(), durationpb.New(time.Hour)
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
		m.foreign.handleBeacon(&nats.Msg{Data: encode(t, beacon)})
		if err := m.NATSYielded(); (err == nil) != step.responds {
			t.Fatalf("NATSYielded returned %v when %s, want an error: %v", err, step.name, !step.responds)
		}
	}
}
