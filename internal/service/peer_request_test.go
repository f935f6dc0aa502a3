package service

import (
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/service/peers"
)

func TestPeerStatusOmitsBroadcastTime(t *testing.T) {
	t.Parallel()
	b := newBench(t, Limits{}, Timing{}, func(_ *fakeNode, c *Config) {
		c.Describe = func(st *coorddv1.NodeStatus) { st.BroadcastP99 = durationpb.New(time.Millisecond) }
	})
	body, err := b.s.HandlePeerRequest(t.Context(), 2, peers.StatusRequest)
	check(t, err)
	st := new(coorddv1.NodeStatus)
	check(t, proto.Unmarshal(body, st))
	if st.GetName() != "n1" || st.BroadcastP99 != nil || b.s.Status().BroadcastP99 == nil {
		t.Errorf("status for a peer: %v; for a client: %v", st, b.s.Status())
	}
}

func TestPeerStatusOmitsTLS(t *testing.T) {
	t.Parallel()
	b := newBench(t, Limits{}, Timing{}, func(_ *fakeNode, c *Config) {
		c.Describe = func(st *coorddv1.NodeStatus) { st.Tls = &coorddv1.TLSStatus{Fingerprint: "01"} }
	})
	body, err := b.s.HandlePeerRequest(t.Context(), 2, peers.StatusRequest)
	check(t, err)
	st := new(coorddv1.NodeStatus)
	check(t, proto.Unmarshal(body, st))
	if st.Tls != nil {
		t.Errorf("status for a peer has tls %v, want none because released nodes reject the field", st.Tls)
	}
}

func TestPeerStatusOmitsUnusableFiles(t *testing.T) {
	t.Parallel()
	b := newBench(t, Limits{}, Timing{}, func(_ *fakeNode, c *Config) {
		c.Describe = func(st *coorddv1.NodeStatus) { st.UnusableFiles = []string{"users"} }
	})
	body, err := b.s.HandlePeerRequest(t.Context(), 2, peers.StatusRequest)
	check(t, err)
	st := new(coorddv1.NodeStatus)
	check(t, proto.Unmarshal(body, st))
	if len(st.UnusableFiles) > 0 {
		t.Errorf("status for a peer has unusable_files %q, want none because released nodes reject the field",
			st.UnusableFiles)
	}
}

func TestRelayedStatusHasCheckOfNextStart(t *testing.T) {
	t.Parallel()
	b := newBench(t, Limits{}, Timing{}, func(_ *fakeNode, c *Config) {
		c.DescribeRestart = func(st *coorddv1.NodeStatus, _ time.Duration) { st.UnusableFiles = []string{"users"} }
	})
	body, err := b.s.HandlePeerRequest(t.Context(), 2, peers.FullStatusRequest)
	check(t, err)
	st := new(coorddv1.NodeStatus)
	check(t, proto.Unmarshal(body, st))
	if len(st.UnusableFiles) != 1 {
		t.Errorf("the full status for a peer has unusable_files %q, want users", st.UnusableFiles)
	}
}
