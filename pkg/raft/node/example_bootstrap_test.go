package node_test

import (
	"fmt"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/node"
	"github.com/coordd/coordd/pkg/raft/storage"
	"github.com/coordd/coordd/pkg/transport/inmem"
)

// Two of three members elect the first leader, while the third machine does not exist yet.
func ExampleBootstrap() {
	members := []raft.Member{{ID: 1, Address: "host1"}, {ID: 2, Address: "host2"}, {ID: 3, Address: "host3"}}

	// A separate provisioning command runs this step once on each machine.
	logs := []*storage.Memory{storage.NewMemory(), storage.NewMemory()}
	for _, log := range logs {
		err := node.Bootstrap(log, members)
		must(err)
	}

	// The service runs this step at every start.
	network := inmem.NewNetwork()
	var nodes []*node.Node
	for i, log := range logs {
		n, err := node.Start(node.Config{
			ID: members[i].ID, Members: members, CheckQuorum: true,
			Log: log.Reopen(), StateMachine: node.ConsensusOnly{},
			Transport: network.New(inmem.Config{Address: members[i].Address}),
		})
		must(err)
		nodes = append(nodes, n)
	}
	defer stop(nodes...)
	for i, n := range nodes {
		<-n.Ready()
		fmt.Println(members[i].Address, "is ready")
	}
	// Output:
	// host1 is ready
	// host2 is ready
}
