package daemon_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/internal/protocol/natsconn"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
	"github.com/coordd/coordd/pkg/client"
)

// connectWithoutNamespace returns a client that has sent no request.
func connectWithoutNamespace(t *testing.T, url string, opts ...nats.Option) *client.Client {
	t.Helper()
	c, err := client.Connect(t.Context(), url, client.WithTimeout(nodetest.RequestTimeout), client.WithNATSOptions(opts...))
	testenv.Must(t, err)
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func expectNamespace(t *testing.T, who string, c *client.Client, want string) {
	t.Helper()
	if got, err := c.Namespace(t.Context()); got != want || err != nil {
		t.Errorf("Namespace of %s returned %q, %v, want %q", who, got, err, want)
	}
}

func startWithUsers(t *testing.T, cfg config.Config, users string) (r *nodetest.Node, url string) {
	t.Helper()
	cfg.NATSUsers = nodetest.UsersFile(t, users)
	r = nodetest.Start(t, cfg)
	testenv.Eventually(t, "the start of the node", func() bool { return r.Service() != nil })
	return r, "nats://" + r.Config().NATSListen
}

// TestDefaultNamespaceOfEachUser restarts a member without a quorum, which the lookup must not need.
func TestDefaultNamespaceOfEachUser(t *testing.T) {
	t.Parallel()
	key, err := nkeys.CreateUser()
	testenv.Must(t, err)
	public, err := key.PublicKey()
	testenv.Must(t, err)
	users := fmt.Sprintf("users:\n  - {nkey: %s, namespaces: [keyed]}\n", public)
	cases := []struct{ keys, want string }{
		{"namespaces: [a]", "a"},
		{"namespaces: [a], read_only: true, status: true", "a"},
		{"namespaces: [a], names: [x]", "a"},
		{"namespaces: [a, default]", "default"},
		{"namespaces: [a, b]", "default"},
		{`namespaces: ["*"]`, "default"},
		{"namespaces: [a], admin: true", "default"},
		{"admin: true", "default"},
		{"namespaces: [a, b], default_namespace: b", "b"},
		{"admin: true, default_namespace: b", "b"},
		{"status: true", "default"},
	}
	for i, tc := range cases {
		users += fmt.Sprintf("  - {user: u%d, password: secret, %s}\n", i, tc.keys)
	}
	cfgs := nodetest.ClusterConfigs(t, 3)
	for i := range cfgs {
		cfgs[i].NATSUsers = nodetest.UsersFile(t, users)
	}
	nodes := nodetest.StartAll(t, cfgs)
	leader := nodetest.WaitLeader(nodes)
	_, err = clientAt(leader, "u0").TryLock(t.Context(), "x") // stores the commit index of the records
	testenv.Must(t, err)
	for _, r := range nodes {
		r.Stop()
	}
	_, url := startWithUsers(t, cfgs[slices.Index(nodes, leader)], users)
	for i, tc := range cases {
		expectNamespace(t, tc.keys, connectWithoutNamespace(t, url, nats.UserInfo(fmt.Sprint("u", i), "secret")), tc.want)
	}
	expectNamespace(t, "an NKey user", connectWithoutNamespace(t, url, nats.Nkey(public, key.Sign)), "keyed")
	expectNamespace(t, "a login in the URL", connectWithoutNamespace(t, strings.Replace(url, "//", "//u0:secret@", 1)), "a")
	expectNamespace(t, "an explicit default", connect(t, url, "default", nats.UserInfo("u0", "secret")), "default")

	nc, err := nats.Connect(url, nats.UserInfo("u0", "secret"), client.PrivateInbox)
	testenv.Must(t, err)
	defer nc.Close()
	c, err := client.New(nc, client.WithTimeout(nodetest.RequestTimeout))
	testenv.Must(t, err)
	defer c.Close()
	expectNamespace(t, "a caller's connection", c, "a")
	if dialNATS(t, url, nats.UserInfo("u0", "secret")).mayPublish(natsconn.NamespacesSubject("u1")) {
		t.Error("NATS accepted a lookup of another user's namespaces, want a denial")
	}
}

func firstError[T any](items iter.Seq2[T, error]) error {
	for _, err := range items {
		return err
	}
	return errors.New("the sequence is empty")
}

// TestEveryFirstCallUsesOnlyNamespace starts a new client with each call that builds its own subject.
// NATS would deny any other namespace.
func TestEveryFirstCallUsesOnlyNamespace(t *testing.T) {
	t.Parallel()
	r, url := startWithUsers(t, nodetest.SingleConfig(t, "n1"), nodetest.KeyUsers)
	nodetest.WaitLeader([]*nodetest.Node{r})
	login := nats.UserInfo("namespaces", "secret")
	useAll(t, connectWithoutNamespace(t, url, login))
	held, err := connect(t, url, "a", login).NewSession(t.Context())
	testenv.Must(t, err)
	_, err = held.Election("e").Campaign(t.Context(), nil)
	testenv.Must(t, err)
	ctx := t.Context()
	for name, call := range map[string]func(*client.Client) error{
		"LockInfo":    func(c *client.Client) error { _, err := c.LockInfo(ctx, "x"); return err },
		"NewSession":  func(c *client.Client) error { _, err := c.NewSession(ctx); return err },
		"WatchPrefix": func(c *client.Client) error { return firstError(c.WatchPrefix(ctx, "x")) },
		"Observe":     func(c *client.Client) error { return firstError(c.Election("e").Observe(ctx)) },
		"Shards.Run": func(c *client.Client) error {
			ctx, cancel := context.WithCancel(ctx)
			defer cancel()
			err := c.Shards("g", 1).Run(ctx, func(context.Context, int, *client.Lock) error { cancel(); return nil })
			if errors.Is(err, context.Canceled) {
				return nil
			}
			return err
		},
		"Ask at any node": func(c *client.Client) error {
			return c.Operator().Ask(ctx, "any.lock.get", "x", verb.LockGet.NewRequest(), verb.LockGet.NewReply())
		},
		"Repeat": func(c *client.Client) error {
			return c.Operator().Repeat(ctx, "lock.get", "x", verb.LockGet.NewRequest(), verb.LockGet.NewReply())
		},
		"Execute in the same namespace": func(c *client.Client) error {
			o, err := c.Operator().In("a")
			testenv.Must(t, err)
			return o.Execute(ctx, "id.create", "s", verb.IDCreate.NewRequest(), verb.IDCreate.NewReply())
		},
		"ExecuteIn": func(c *client.Client) error {
			in := client.SessionRef{Session: held.ID(), Secret: held.Token().Secret}
			return c.Operator().ExecuteIn(ctx, in, "id.create", "t", verb.IDCreate.NewRequest(), verb.IDCreate.NewReply())
		},
	} {
		if err := call(connectWithoutNamespace(t, url, login)); err != nil {
			t.Errorf("%s as the first call returned %v, want nil", name, err)
		}
	}

	_, err = connectWithoutNamespace(t, url, login).Operator().ForceRelease(ctx, "x", &coorddv1.LockForceReleaseRequest{Fence: 1})
	for _, want := range []string{"lock.force-release.a.x", verb.AdminKey, `an admin must set WithNamespace to use "a"`} {
		if !errors.Is(err, client.ErrDenied) || !strings.Contains(err.Error(), want) {
			t.Errorf("ForceRelease returned %v, want ErrDenied with %q", err, want)
		}
	}
	_, err = connectWithoutNamespace(t, url, nats.UserInfo("outsider", "secret")).TryLock(ctx, "x")
	if want := "set WithNamespace (the user has x, y)"; !errors.Is(err, client.ErrDenied) || !strings.Contains(err.Error(), want) {
		t.Errorf("TryLock by a user of two namespaces returned %v, want ErrDenied with %q", err, want)
	}
}

// TestUnknownNamespaceIsNotDefault starts the client before its server.
func TestUnknownNamespaceIsNotDefault(t *testing.T) {
	t.Parallel()
	cfg := nodetest.SingleConfig(t, "n1")
	cfg.NATSListen = nodetest.FreeAddr(t)
	c, err := client.Connect(t.Context(), "nats://"+cfg.NATSListen, client.WithTimeout(testenv.Timeout/100),
		client.WithNATSOptions(nats.UserInfo("namespaces", "secret"), nats.RetryOnFailedConnect(true)))
	testenv.Must(t, err)
	defer c.Close()
	if got, err := c.Namespace(t.Context()); got != "" || !errors.Is(err, client.ErrNoLeader) {
		t.Fatalf("Namespace without a server returned %q, %v, want ErrNoLeader", got, err)
	}
	results := make(chan error, 2)
	go func() { results <- firstError(c.Election("e").Observe(t.Context())) }()
	go func() { _, err := c.Election("e").Campaign(t.Context(), nil); results <- err }()
	startWithUsers(t, cfg, nodetest.KeyUsers)
	for range cap(results) {
		if err := <-results; err != nil {
			t.Errorf("a blocking call that began before the server returned %v, want nil", err)
		}
	}
	expectNamespace(t, "the client", c, "a")
}

// TestOtherServersGetNoLookup covers external servers and nodes of earlier releases, whose greeting
// announces no lookup.
func TestOtherServersGetNoLookup(t *testing.T) {
	t.Parallel()
	addr := nodetest.FreeAddr(t)
	login := nats.UserInfo("u", "secret")
	early := connectWithoutNamespace(t, "nats://"+addr, login, nats.RetryOnFailedConnect(true))
	s := nodetest.StartExternalNATS(t, addr, server.Options{Username: "u", Password: "secret"})
	expectNamespace(t, "a client that started first", early, "default")
	expectNamespace(t, "a client", connectWithoutNamespace(t, "nats://"+addr, login), "default")
	stats, err := s.Varz(nil)
	testenv.Must(t, err)
	if stats.InMsgs != 0 {
		t.Errorf("the server received %d messages, want none", stats.InMsgs)
	}
}

// TestDenialOfEveryVerbNamesSufficientKey sends each verb without permission, and then as a user that
// has only the key in the denial.
func TestDenialOfEveryVerbNamesSufficientKey(t *testing.T) {
	t.Parallel()
	r, url := startWithUsers(t, nodetest.SingleConfig(t, "n1"), nodetest.KeyUsers)
	nodetest.WaitLeader([]*nodetest.Node{r})
	ctx := t.Context()
	calls := map[string]func(*client.Client) error{
		"Nodes":        func(c *client.Client) error { _, err := c.Operator().Nodes(ctx); return err },
		"WatchPrefix":  func(c *client.Client) error { return firstError(c.WatchPrefix(ctx, "x")) },
		"WatchMembers": func(c *client.Client) error { return firstError(c.Operator().WatchMembers(ctx)) },
	}
	for _, v := range verb.All() {
		calls[v.Name] = func(c *client.Client) error {
			name := map[bool]string{true: "x"}[v.Named]
			if v.ForOperators() {
				return c.Operator().Do(ctx, v.Name, name, v.NewRequest(), v.NewReply())
			}
			return c.Operator().Ask(ctx, v.Name, name, v.NewRequest(), v.NewReply())
		}
	}
	calls[verb.LeaderTransfer.Name] = func(c *client.Client) error { // without a target, the client would retry
		_, err := c.Operator().TransferLeadership(ctx, "unknown")
		return err
	}
	clients := make(map[string]*client.Client)
	for _, user := range []string{"outsider", "namespaces", "status", "admin"} {
		clients[user] = connect(t, url, "a", nats.UserInfo(user, "secret"))
	}
	for name, call := range calls {
		err := call(clients["outsider"])
		if !errors.Is(err, client.ErrDenied) || !strings.Contains(err.Error(), " coord.") {
			t.Errorf("%s without permission returned %v, want ErrDenied with the subject", name, err)
			continue
		}
		user := nodetest.UserWithKey(t, name, err.Error())
		// The node may reject the empty request, but only after NATS has delivered it.
		err = call(clients[user])
		if e, ok := errors.AsType[*client.Error](err); err != nil && (!ok || e.Code == coorddv1.CodeDenied) {
			t.Errorf("%s with the key %s returned %v, want a response from the node", name, user, err)
		}
	}
}

func TestCertificateUserNeedsNoNamespace(t *testing.T) {
	t.Parallel()
	n := startWorkloadNode(t)
	c := connectWithoutNamespace(t, "tls://"+n.Config().NATSListen,
		nats.Secure(sending(n.fromMemberCA(t, "billing"))), nats.UserInfo("billing", ""))
	expectNamespace(t, "a certificate user", c, "billing")
}
