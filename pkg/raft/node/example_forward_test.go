package node_test

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/coordd/coordd/pkg/raft"
)

// Every member accepts a command, and returns the result of its own state machine.
func ExampleNode_Forward() {
	var machines [3]list
	nodes := startThree(&machines)
	defer stop(nodes[:]...)
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()

	for _, n := range nodes {
		result, err := n.Forward(ctx, []byte("hello"))
		switch {
		case err == nil:
			fmt.Println(result.Value, "items")
		case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrBusy):
			fmt.Println("not executed; safe to retry:", err)
		case errors.Is(err, raft.ErrLeadershipLost), ctx.Err() != nil:
			fmt.Println("outcome unknown:", err)
		default:
			fmt.Println("not executed:", err)
		}
	}
}
