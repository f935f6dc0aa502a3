// Compat prints the behaviors of the Go client that differ between releases. The program uses only
// the API of release 0.1.0.
//
// Usage: compat NATS_URL NODE_PID. The last step kills the node.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"syscall"
	"time"

	"github.com/coordd/coordd/pkg/client"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Panic(err)
	}
	return value
}

func main() {
	ctx := context.Background()
	url := os.Args[1]
	c := must(client.Connect(ctx, url, client.WithTimeout(time.Minute)))
	fmt.Println(burst(ctx, c), idleKeepsWorker(ctx, c), waitEndsInOutage(ctx, url, must(strconv.Atoi(os.Args[2]))))
}

// burst returns the seconds that a new generator needs for 500,000 IDs. The best of three attempts
// excludes a stall of the machine.
func burst(ctx context.Context, c *client.Client) float64 {
	best := time.Hour
	for attempt := range 3 {
		ids := must(c.Snowflake(ctx, fmt.Sprint("burst", attempt), client.Int53()))
		began := time.Now()
		for range 500_000 {
			must(ids.Next(ctx))
		}
		best = min(best, time.Since(began))
	}
	return best.Seconds()
}

func idleKeepsWorker(ctx context.Context, c *client.Client) bool {
	ids := must(c.Snowflake(ctx, "idle", client.Window(10*time.Second)))
	must(ids.Next(ctx))
	time.Sleep(40 * time.Second)
	_, ready := ids.TryNext()
	return ready
}

func waitEndsInOutage(ctx context.Context, url string, node int) bool {
	c := must(client.Connect(ctx, url, client.WithTimeout(5*time.Second)))
	if err := syscall.Kill(node, syscall.SIGKILL); err != nil {
		log.Panic(err)
	}
	ctx, cancel := context.WithTimeout(ctx, 15*time.Second)
	defer cancel()
	_, err := c.Lock(ctx, "outage")
	return err != nil && ctx.Err() == nil
}
