package daemon_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"
	"golang.org/x/crypto/bcrypt"

	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
	"github.com/coordd/coordd/pkg/client"
)

// connect returns a client for a namespace.
func connect(t *testing.T, url, ns string, opts ...nats.Option) *client.Client {
	t.Helper()
	c, err := client.Connect(t.Context(), url, client.WithNamespace(ns), client.WithTimeout(nodetest.RequestTimeout), client.WithTTL(time.Hour),
		client.WithNATSOptions(opts...))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// useAll exercises commands, reads, events and transitions on the name x.
func useAll(t *testing.T, c *client.Client) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
	defer cancel()
	l, err := c.Lock(ctx, "x")
	if err != nil {
		t.Fatal(err)
	}
	s, err := c.NewSession(ctx)
	if err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	wg.Go(func() {
		second, err := s.Lock(ctx, "x") // granted through an event
		if err != nil {
			t.Error(err)
			return
		}
		if err := second.Unlock(ctx); err != nil {
			t.Error(err)
		}
	})
	if err := l.Unlock(ctx); err != nil {
		t.Error(err)
	}
	wg.Wait()
	watched := make(chan struct{})
	wg.Go(func() {
		defer close(watched)
		for _, err := range c.Watch(ctx, "x") {
			if err != nil {
				t.Error(err)
			}
			return
		}
	})
	for waiting := true; waiting; { // until the watcher has received a transition
		l, err := c.Lock(ctx, "x")
		if err != nil {
			t.Fatal(err)
		}
		if err := l.Unlock(ctx); err != nil {
			t.Error(err)
		}
		select {
		case <-watched:
			waiting = false
		default:
		}
	}
	wg.Wait()
	seq, err := c.Sequence(ctx, "x")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := seq.Next(ctx); err != nil {
		t.Error(err)
	}
	for i := range 50 { // batched, if the user has permission
		wg.Go(func() {
			if _, err := c.LockInfo(ctx, "x"); err != nil {
				t.Error(err)
			}
			s, err := c.Semaphore("x", 100).Acquire(ctx, 1)
			if err != nil {
				t.Errorf("permit %d: %v", i, err)
				return
			}
			if err := s.Unlock(ctx); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
}

// denialCheck checks that NATS denies a call.
type denialCheck func(t *testing.T, what string, call func() error)

// denied requires that a call fails with a permission error and a known outcome.
func denied(t *testing.T, what string, call func() error) {
	t.Helper()
	err := call()
	if !errors.Is(err, client.ErrDenied) || errors.Is(err, client.ErrOutcomeUnknown) || !strings.Contains(err.Error(), "permission") {
		t.Errorf("%s: %v", what, err)
	}
}

func TestUsersOnSingleNode(t *testing.T) {
	t.Parallel()
	checkUsers(t, []config.Config{nodetest.SingleConfig(t, "n1")}, denied)
}

// checkUsers exercises each kind of user, spread across the nodes.
func checkUsers(t *testing.T, cfgs []config.Config, denied denialCheck) {
	key, err := nkeys.CreateUser()
	if err != nil {
		t.Fatal(err)
	}
	public, err := key.PublicKey()
	if err != nil {
		t.Fatal(err)
	}
	hash, err := bcrypt.GenerateFromPassword([]byte("secret"), bcrypt.MinCost)
	if err != nil {
		t.Fatal(err)
	}
	for i := range cfgs {
		cfgs[i].NATSUsers = nodetest.UsersFile(t, fmt.Sprintf(`
users:
  - {user: hashed, password: "%s", namespaces: [a]}
  - {nkey: %s, namespaces: [a, b]}
  - {user: narrow, password: p, namespaces: [c], names: [x, a b]}
  - {user: reader, password: p, namespaces: [a], read_only: true}
`, hash, public))
	}
	nodes := nodetest.StartAll(t, cfgs)
	nodetest.WaitLeader(nodes)
	var urls []string
	for i := range 3 {
		urls = append(urls, "nats://"+nodes[i%len(nodes)].Config().NATSListen)
	}
	ctx := t.Context()
	t.Run("password", func(t *testing.T) {
		t.Parallel()
		c := connect(t, urls[0], "a", nats.UserInfo("hashed", "secret"))
		useAll(t, c)
		denied(t, "a lock of b", func() error {
			_, err := connect(t, urls[0], "b", nats.UserInfo("hashed", "secret")).TryLock(ctx, "x")
			return err
		})
	})
	t.Run("nkey", func(t *testing.T) {
		t.Parallel()
		useAll(t, connect(t, urls[1], "b", nats.Nkey(public, key.Sign)))
	})
	t.Run("names", func(t *testing.T) {
		t.Parallel()
		c := connect(t, urls[2], "c", nats.UserInfo("narrow", "p"))
		useAll(t, c)
		if l, err := c.TryLock(ctx, "a b"); err != nil || l.Unlock(ctx) != nil {
			t.Errorf("the other name: %v", err)
		}
		denied(t, "another name", func() error { _, err := c.TryLock(ctx, "y"); return err })
		denied(t, "two locks in one request", func() error { _, err := c.LockAll(ctx, "x", "a b"); return err })
		denied(t, "all locks", func() error {
			for _, err := range c.ListLocks(ctx, "") {
				return err
			}
			return nil
		})
		denied(t, "another's transitions", func() error {
			for _, err := range c.Watch(ctx, "y") {
				return err
			}
			return nil
		})
	})
	t.Run("read only", func(t *testing.T) {
		t.Parallel()
		c := connect(t, urls[0], "a", nats.UserInfo("reader", "p"))
		if _, err := c.LockInfo(ctx, "x"); err != nil {
			t.Error(err)
		}
		denied(t, "a lock", func() error { _, err := c.TryLock(ctx, "x"); return err })
	})
}
