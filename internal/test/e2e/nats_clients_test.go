//go:build e2e

package e2e

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"golang.org/x/crypto/bcrypt"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
)

// TestEndToEndOtherLanguages acquires and releases locks with non-ASCII names from the NATS C
// client and from Java over a raw socket. Both must survive errors that contain these names.
func TestEndToEndOtherLanguages(t *testing.T) {
	t.Parallel()
	c := newCluster(t, buildBinary(t), 3)
	c.start(c.Members...)
	args := []string{c.Members[1].NATSURL}
	for _, name := range []string{"bücher", "注文/42", "заказы", "🔒 & <x>", strings.Repeat("長", 60)} {
		args = append(args, "~"+base64.RawURLEncoding.EncodeToString([]byte(name)))
	}
	run := func(name string, args ...string) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
		defer cancel()
		out, err := withLogin(exec.CommandContext(ctx, name, args...), c.Profile, c.Profile.App).CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%s", name, err, out)
		}
		t.Logf("%s: %s", filepath.Base(name), out)
	}
	program := filepath.Join(t.TempDir(), "lock")
	run("gcc", "-Wall", "-Wextra", "-Werror", "-o", program, "testdata/clients/lock.c", "-lnats")
	run(program, args...)
	run("java", append([]string{"testdata/clients/Lock.java"}, args...)...)
}

// TestEndToEndStaleReads performs stale reads of a lock while members are paused, with and without
// a leader.
func TestEndToEndStaleReads(t *testing.T) {
	t.Parallel()
	c := newCluster(t, buildBinary(t), 3)
	c.start(c.Members...)
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
	defer cancel()
	leader := c.waitLeader(nil)
	rest := c.Others(leader)
	g, err := connectApp(ctx, c.Profile, rest[0].NATSURL, client.WithOwner("holder"), client.WithNATSOptions(nats.IgnoreDiscoveredServers()))
	if err != nil {
		t.Fatal(err)
	}
	l, err := g.Lock(ctx, "x")
	if err != nil {
		t.Fatal(err)
	}
	// Any node may respond, so each must have applied the grant.
	granted, err := g.LockInfo(ctx, "x")
	testenv.Must(t, err)
	for _, nd := range c.Members {
		testenv.Eventually(t, nd.Name+" to apply the grant", func() bool {
			st, err := queryStatus(nd)
			return err == nil && st.AppliedIndex >= granted.Index
		})
	}
	for _, stopped := range []*node{rest[1], leader} {
		testenv.Must(t, stopped.Pause())
		var longest time.Duration
		for i := range 20 {
			begin := time.Now()
			info, err := g.StaleLockInfo(ctx, "x")
			if err != nil {
				t.Fatalf("read %d while %s is paused: %v", i, stopped.Name, err)
			}
			if len(info.Holders) != 1 || info.Holders[0].Fence != l.Fence() || info.Index == 0 {
				t.Fatalf("read %d: %+v", i, info)
			}
			longest = max(longest, time.Since(begin))
		}
		t.Logf("while %s is paused: the slowest of 20 reads took %v", stopped.Name, longest)
	}
}

// TestEndToEndManyLogins connects 200 clients simultaneously, each with its own bcrypt-hashed
// password, and reconnects them after each node is killed and restarted.
func TestEndToEndManyLogins(t *testing.T) {
	const clients, users = 200, 200
	hashes := make([][]byte, users)
	errs := make([]error, users)
	var hashing sync.WaitGroup
	started := time.Now()
	for i := range users {
		hashing.Go(func() {
			hashes[i], errs[i] = bcrypt.GenerateFromPassword(fmt.Appendf(nil, "p%d", i), bcrypt.DefaultCost)
		})
	}
	hashing.Wait()
	testenv.Must(t, errors.Join(errs...))
	// A round of logins costs about as much CPU time as these hashes. The locks must outlast it.
	ttl := max(testenv.Timeout, 20*time.Since(started).Round(time.Second))
	var file strings.Builder
	file.WriteString("users:\n")
	for i, hash := range hashes {
		fmt.Fprintf(&file, "  - {user: u%d, password: '%s', namespaces: [default]}\n", i, hash)
	}
	path := filepath.Join(t.TempDir(), "users.yaml")
	if err := os.WriteFile(path, []byte(file.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	c := newCluster(t, buildBinary(t), 3)
	for _, nd := range c.Members {
		nd.Unset("--nats-users")
	}
	c.Configure("--nats-users", path)
	c.start(c.Members...)
	ctx, cancel := context.WithCancel(t.Context())
	all := make([]*client.Client, clients)
	defer func() {
		cancel()
		for _, g := range all {
			if g != nil {
				_ = g.Close() // fails, because cancel closes the connection
			}
		}
	}()
	each := func(what string, do func(i int) error) {
		t.Helper()
		var wg sync.WaitGroup
		begin := time.Now()
		stalled := time.AfterFunc(testenv.Timeout, func() {
			t.Errorf("%s: no client was served for %v", what, testenv.Timeout)
			cancel()
		})
		defer stalled.Stop()
		for i := range clients {
			wg.Go(func() {
				if err := do(i); err != nil {
					t.Errorf("%s: client %d: %v", what, i, err)
					return
				}
				stalled.Reset(testenv.Timeout)
			})
		}
		wg.Wait()
		if t.Failed() {
			t.FailNow()
		}
		t.Logf("%s: all %d were served after %v", what, clients, time.Since(begin).Round(time.Millisecond))
	}
	closeOnCancel := nats.ConnectHandler(func(nc *nats.Conn) { context.AfterFunc(ctx, nc.Close) })
	locks := make([]*client.Lock, clients)
	each("at the start", func(i int) (err error) {
		login := nats.UserInfo(fmt.Sprint("u", i%users), fmt.Sprint("p", i%users)) // replaces that of the profile
		all[i], err = c.connectApp(ctx, client.WithTTL(ttl), client.WithTimeout(ttl), client.WithNATSOptions(login, closeOnCancel))
		if err == nil {
			locks[i], err = all[i].Lock(ctx, fmt.Sprint("l", i))
		}
		return err
	})
	for _, nd := range c.Members {
		nd.Kill()
		testenv.Must(t, nd.Launch())
		each(nd.Name+" was killed and restarted", func(i int) error { return locks[i].Verify(ctx) })
		c.waitReady(nd)
	}
}
