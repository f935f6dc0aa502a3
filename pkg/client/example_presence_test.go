package client_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"maps"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
	"github.com/coordd/coordd/pkg/client/coorddtest"
)

// announce keeps a member present until ctx is done, and registers it again after a lost session.
func announce(ctx context.Context, c *client.Client, name, address string) error {
	return c.Election("members/"+name).Run(ctx, []byte(address), func(ctx context.Context, _ *client.Leadership) error {
		<-ctx.Done()
		return nil
	})
}

// watchMembers calls update with the members' addresses, at the start and after each change.
func watchMembers(ctx context.Context, c *client.Client, update func(map[string]string)) error {
	for _, err := range c.WatchPrefix(ctx, "members/") {
		if err != nil {
			return err
		}
		members := map[string]string{}
		for lock, err := range c.ListLocks(ctx, "members/") {
			if err != nil {
				return err
			}
			if lock.State == "HELD" {
				members[lock.Name] = string(lock.Holders[0].Value)
			}
		}
		update(members)
	}
	return ctx.Err()
}

func Example_presence() {
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	c := connect(ctx)
	defer c.Close()

	go announce(ctx, c, "a", "10.0.0.1:8080")
	err := watchMembers(ctx, c, func(members map[string]string) {
		if len(members) > 0 && ctx.Err() == nil {
			fmt.Println(members)
			stop()
		}
	})
	if !errors.Is(err, context.Canceled) {
		log.Fatal(err)
	}
	// Output: map[members/a:10.0.0.1:8080]
}

func TestPresenceRecipeTracksMembers(t *testing.T) {
	s := coorddtest.New(t)
	start := func(f func(context.Context) error) (stop func()) {
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan struct{})
		go func() {
			defer close(done)
			if err := f(ctx); !errors.Is(err, context.Canceled) {
				t.Errorf("got %v, want context.Canceled", err)
			}
		}()
		t.Cleanup(func() { <-done })
		return cancel
	}
	a, b, observer, views := s.Client(), s.Client(), s.Client(), make(chan map[string]string, 100)
	expect := func(want map[string]string) {
		t.Helper()
		var got map[string]string
		for timeout := time.After(testenv.Timeout); got == nil || !maps.Equal(got, want); {
			select {
			case got = <-views:
			case <-timeout:
				t.Fatalf("got members %v, want %v", got, want)
			}
		}
	}
	start(func(ctx context.Context) error {
		return watchMembers(ctx, observer, func(members map[string]string) { views <- members })
	})
	expect(nil)
	stopA := start(func(ctx context.Context) error { return announce(ctx, a, "a", "A") })
	start(func(ctx context.Context) error { return announce(ctx, b, "b", "B") })
	expect(map[string]string{"members/a": "A", "members/b": "B"})
	wake := s.Pause(b)
	s.Advance(time.Minute)
	expect(map[string]string{"members/a": "A"})
	wake()
	expect(map[string]string{"members/a": "A", "members/b": "B"})
	stopA()
	expect(map[string]string{"members/b": "B"})
}
