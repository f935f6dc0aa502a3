// Firstlock acquires one lock, with the login of the command line's environment variables.
package main

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/coordd/coordd/pkg/client"
)

func main() {
	ctx := context.Background()
	c, err := client.ConnectFromEnv(ctx)
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	err = c.Do(ctx, "orders/42", func(ctx context.Context, l *client.Lock) error {
		fmt.Println("fencing token", l.Fence())
		return nil
	}, client.Wait(10*time.Second))
	if err != nil {
		log.Fatal(err)
	}
}
