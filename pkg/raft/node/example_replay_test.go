package node_test

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/node"
	"github.com/coordd/coordd/pkg/raft/storage/badgerlog"
)

// Replay rebuilds the state from the directory of a stopped member, without a quorum or a network.
func ExampleReplay() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "replay")
	must(err)
	defer os.RemoveAll(dir)
	options := badgerlog.Options{Dir: dir, ClusterName: "example", Member: 1}

	log, err := badgerlog.Open(options)
	must(err)
	n, err := node.Start(node.Config{
		ID: 1, Members: []raft.Member{{ID: 1, Name: "n1"}}, Log: log, StateMachine: &list{},
		AppendStallLimit: time.Minute, // tolerates a busy disk
	})
	must(err)
	<-n.Ready()
	var last node.Result
	for _, item := range []string{"red", "green", "blue"} {
		last, err = n.Propose(ctx, []byte(item))
		must(err)
	}
	stop(n)

	stopped, err := badgerlog.OpenReadOnly(options)
	must(err)
	defer stopped.Close()
	var state list
	index, err := node.Replay(ctx, stopped, nil, &state) // this member has no snapshot store
	must(err)
	fmt.Println(&state, index == last.Index)
	// Output: red green blue true
}
