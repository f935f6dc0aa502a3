package wires

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport"
	"github.com/coordd/coordd/pkg/transport/tcp"
	"github.com/coordd/coordd/pkg/transport/transporttest"
)

// connectionRecorder records the latest report about each peer's connection.
type connectionRecorder struct {
	*transporttest.Recorder
	connected sync.Map // raft.MemberID → bool
}

func (r *connectionRecorder) SetConnected(peer raft.MemberID, connected bool) {
	r.connected.Store(peer, connected)
}

func (r *connectionRecorder) await(t *testing.T, peer raft.MemberID, want bool) {
	t.Helper()
	transporttest.Await(t, fmt.Sprintf("the report connected=%v about member %s", want, peer), func() bool {
		got, _ := r.connected.Load(peer)
		return got == want
	})
}

// CheckConnectionReports checks that a transport notifies a transport.ConnectionHandler when a peer
// connects, stops and returns, without waiting for the idle timeout.
func CheckConnectionReports(t *testing.T, create func(tcp.Config) (transport.Transport, error)) {
	start := func(id raft.MemberID) (transport.Transport, *connectionRecorder, transport.Peer) {
		tr, err := create(tcp.Config{Listen: "127.0.0.1:0", IdleTimeout: time.Hour})
		transporttest.Must(t, err)
		name := fmt.Sprintf("n%d", id)
		r := &connectionRecorder{Recorder: transporttest.NewRecorder(transport.Identity{
			Cluster: raft.ClusterID{1}, Member: id, Name: name, Incarnation: raft.Incarnation{byte(id)}})}
		transporttest.Must(t, tr.Start(r))
		t.Cleanup(func() { tr.Close(context.Background()) })
		return tr, r, transport.Peer{ID: id, Name: name, Address: tr.Addr()}
	}
	follower, reports, followerPeer := start(2)
	for range 2 {
		leader, _, leaderPeer := start(1)
		follower.SetPeers([]transport.Peer{leaderPeer})
		leader.SetPeers([]transport.Peer{followerPeer})
		reports.await(t, 1, true)
		transporttest.Must(t, leader.Close(context.Background()))
		reports.await(t, 1, false)
	}
}
