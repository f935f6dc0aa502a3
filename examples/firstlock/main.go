// Firstlock acquires one lock, with the login of the command line's environment variables.
package main

import (
	"cmp"
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/pkg/client"
)

func main() {
	login := []nats.Option{nats.UserInfo(os.Getenv("COORDD_USER"), os.Getenv("COORDD_PASSWORD"))}
	if ca := os.Getenv("COORDD_TLS_CA"); ca != "" {
		login = append(login, nats.RootCAs(ca))
	}
	urls := cmp.Or(os.Getenv("COORDD_NATS_URL"), "nats://127.0.0.1:4222")

	ctx := context.Background()
	c, err := client.Connect(ctx, urls, client.WithNATSOptions(login...))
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
