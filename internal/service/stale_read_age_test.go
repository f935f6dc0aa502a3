package service

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/node"
	"github.com/coordd/coordd/pkg/raft/storage"
	"github.com/coordd/coordd/pkg/transport/inmem"
)

func TestStaleReadAgeGrowsOnLeaderWithoutQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := inmem.NewNetwork()
		members := []raft.Member{{ID: 1, Name: "a", Address: "a"}, {ID: 2, Name: "b", Address: "b"}}
		nodes := make(map[raft.MemberID]*node.Node)
		for _, m := range members {
			n, err := node.Start(node.Config{ID: m.ID, Name: m.Name, Members: members, Log: storage.NewMemory(),
				StateMachine: node.ConsensusOnly{}, Transport: network.New(inmem.Config{Address: m.Address})})
			testenv.Must(t, err)
			t.Cleanup(func() { testenv.Must(t, n.Stop(context.Background())) })
			nodes[m.ID] = n
		}
		time.Sleep(30 * time.Second)
		leader := nodes[1].Status().Leader
		s, err := New(Config{Node: nodes[leader], StateMachine: NewStateMachine(machine.NewReplica()),
			Conn: new(nats.Conn), Name: "a", ClusterName: "test"})
		testenv.Must(t, err)
		if age := s.staleReadAge(); age != 0 {
			t.Errorf("staleReadAge with a quorum returned %v, want 0", age)
		}
		network.Isolate(leader)
		time.Sleep(5 * time.Second)
		if age := s.staleReadAge(); age < 4*time.Second || age > 6*time.Second {
			t.Errorf("staleReadAge without a quorum returned %v, want about 5s", age)
		}
	})
}
