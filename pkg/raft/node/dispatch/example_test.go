package dispatch_test

import (
	"context"
	"fmt"
	"log"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/node"
	"github.com/coordd/coordd/pkg/raft/node/dispatch"
	"github.com/coordd/coordd/pkg/raft/storage"
)

func Example() {
	type deposit struct{ Amount int }
	var commands dispatch.Dispatcher
	balance := 0
	deposits := dispatch.Register(&commands, 1, dispatch.JSON[deposit]{}, func(_ raft.Entry, d deposit) (int, error) {
		balance += d.Amount
		return balance, nil
	})

	ctx := context.Background()
	n, err := node.Start(node.Config{ID: 1, Members: []raft.Member{{ID: 1}}, Log: storage.NewMemory(), StateMachine: &commands})
	if err != nil {
		log.Fatal(err)
	}
	defer n.Stop(ctx)
	<-n.Ready()

	for _, amount := range []int{30, 12} {
		total, _, err := deposits.Propose(ctx, n, deposit{amount})
		fmt.Println(total, err)
	}
	// Output:
	// 30 <nil>
	// 42 <nil>
}
