package client_test

import (
	"context"
	"fmt"
	"log"

	"github.com/coordd/coordd/pkg/client"
	"github.com/coordd/coordd/pkg/client/coorddtest"
)

func ExampleClient_Shards() {
	s, err := coorddtest.Start(coorddtest.Flowing())
	if err != nil {
		log.Fatal(err)
	}
	defer s.Close()
	c := s.Client()
	ctx, stop := context.WithCancel(context.Background())
	consume := func(ctx context.Context, shard int, fence uint64) error {
		<-ctx.Done()
		return nil
	}

	stopped := make(chan error)
	go func() {
		orders := c.Shards("orders", 256, client.ShardMeta(map[string]string{"addr": "10.0.0.7:8080"}))
		err := orders.Run(ctx, func(ctx context.Context, shard int, lock *client.Lock) error {
			return consume(ctx, shard, lock.Fence()) // must return when ctx is canceled
		})
		stopped <- err
	}()

	for info, err := range c.Shards("orders", 256).Observe(ctx) {
		if err != nil {
			log.Fatal(err)
		}
		if worker, ok := info.Owner("customer-7"); ok {
			fmt.Println("send requests to", worker.Metadata["addr"])
			break
		}
	}
	stop()
	fmt.Println(<-stopped)
	// Output:
	// send requests to 10.0.0.7:8080
	// shard group "orders": context canceled
}

func ExampleShardOf() {
	fmt.Println(client.ShardOf("orders/42", 256))
	// Output: 135
}
