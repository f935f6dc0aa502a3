package chunked_test

import (
	"context"
	"fmt"
	"log"
	"strings"
	"time"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/node"
	"github.com/coordd/coordd/pkg/raft/node/chunked"
	"github.com/coordd/coordd/pkg/raft/storage"
)

// lengths is a state machine that returns the length of each command.
type lengths struct{ node.ConsensusOnly }

func (lengths) Apply(e raft.Entry) (any, error) { return len(e.Data), nil }

func ExampleMachine_Propose() {
	machine, err := chunked.Wrap(lengths{}, chunked.Options{MaxValueBytes: 2_000_000})
	if err != nil {
		log.Fatal(err)
	}
	n, err := node.Start(node.Config{
		ID: 1, Members: []raft.Member{{ID: 1, Name: "n1"}}, Log: storage.NewMemory(), StateMachine: machine,
		AppendStallLimit: time.Minute, // keeps the leader on a busy machine
	})
	if err != nil {
		log.Fatal(err)
	}
	ctx := context.Background()
	defer n.Stop(ctx)

	for _, size := range []int{2_000_000, 2_000_001} {
		result, err := machine.Propose(ctx, n, strings.NewReader(strings.Repeat("x", size)))
		fmt.Println(result.Value, err)
	}
	// Output:
	// 2000000 <nil>
	// <nil> raft: entry too large: value exceeds Options.MaxValueBytes (2000000)
}
