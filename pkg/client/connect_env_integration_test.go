//go:build integration

package client

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nkeys"

	"github.com/coordd/coordd/internal/test/testenv"
)

func TestConnectFromEnvAndPingWithEachKindOfUser(t *testing.T) {
	p := testenv.Production(t)
	ca := testenv.NewWorkloadCA(t)
	caFile, _ := ca.Write(t, t.TempDir())
	cert, key := ca.Issue(t, time.Hour, p.AddWorkload(t, "api", "billing")).Write(t, t.TempDir())
	pair, err := nkeys.CreateUser()
	check(t, err)
	public, err := pair.PublicKey()
	check(t, err)
	seed, err := pair.Seed()
	check(t, err)
	seedFile := filepath.Join(t.TempDir(), "seed")
	check(t, os.WriteFile(seedFile, seed, 0o600))
	users, err := os.ReadFile(p.UsersFile)
	check(t, err)
	users = append(users, "  - {user: narrow, password: secret, namespaces: [narrow], names: [a]}\n"+
		"  - {user: reader, password: secret, namespaces: [reports], read_only: true}\n"+
		"  - {nkey: "+public+", namespaces: [keys]}\n"...)
	check(t, os.WriteFile(p.UsersFile, users, 0o600))
	flags := append([]string{"--client-tls-ca", caFile, "--namespace-rate", "5"}, testenv.ChartTimeouts...)
	cluster := testenv.StartCluster(t, testenv.Binary(t), p, 3, flags...)
	connect := func(login ...string) (*Client, error) {
		setEnv(t, append(login, "COORDD_NATS_URL="+cluster.NATSURLs(), "COORDD_TLS_CA="+p.CA, "COORDD_TIMEOUT=1m")...)
		c, err := ConnectFromEnv(t.Context())
		if err == nil {
			t.Cleanup(func() { _ = c.Close() })
		}
		return c, err
	}

	clients := make(map[string]*Client)
	for name, login := range map[string][]string{
		"password":    p.Env(p.App),
		"certificate": {"COORDD_USER=api", "COORDD_TLS_CERT=" + cert, "COORDD_TLS_KEY=" + key},
		"NKey":        {"COORDD_NKEY=" + seedFile},
		"names":       {"COORDD_USER=narrow", "COORDD_PASSWORD=secret"},
		"read-only":   {"COORDD_USER=reader", "COORDD_PASSWORD=secret"},
	} {
		c, err := connect(login...)
		check(t, err)
		clients[name] = c
		for range 20 {
			if err := c.Ping(t.Context()); err != nil {
				t.Fatalf("Ping as the %s user returned %v, want nil", name, err)
			}
		}
		if busy := c.conn.lastBusy.Load(); busy != nil {
			t.Errorf("a ping of the %s user received %v, want no rate limit", name, busy.err)
		}
		if name != "read-only" {
			s, err := c.NewSession(t.Context())
			check(t, err)
			check(t, s.Do(t.Context(), "a", func(context.Context, *Lock) error { return nil }))
			check(t, s.Close(t.Context()))
		}
	}
	for _, m := range cluster.Members {
		if n := strings.Count(m.Output(), "narrow.namespace.totals"); n > 1 {
			t.Errorf("a node logged %d denials of the names user, want at most one", n)
		}
	}

	if _, err := connect("COORDD_USER=narrow", "COORDD_PASSWORD=wrong"); !errors.Is(err, ErrDenied) {
		t.Errorf("ConnectFromEnv with a wrong password returned %v, want ErrDenied", err)
	}
	foreign, err := connect(append(p.Env(p.App), "COORDD_NAMESPACE=billing")...)
	check(t, err)
	if err := foreign.Ping(t.Context()); !errors.Is(err, ErrDenied) {
		t.Errorf("Ping in a foreign namespace returned %v, want ErrDenied", err)
	}

	cluster.Members[0].Kill()
	cluster.Members[1].Kill()
	for name, c := range clients {
		testenv.Eventually(t, "the ping of the "+name+" user to fail without a quorum", func() bool {
			ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
			defer cancel()
			return errors.Is(c.Ping(ctx), ErrNoLeader)
		})
	}
	check(t, cluster.Members[0].Launch())
	for name, c := range clients {
		if err := c.Ping(t.Context()); err != nil {
			t.Errorf("Ping as the %s user returned %v after the quorum returned, want nil", name, err)
		}
	}
}
