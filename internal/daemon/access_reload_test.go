package daemon_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
)

// TestUsersReloadKeepsConnections checks that clients that are still authorized keep their
// connections when the users file changes.
func TestUsersReloadKeepsConnections(t *testing.T) {
	t.Parallel()
	cfg := nodetest.SingleConfig(t, "n1")
	cfg.NATSUsers = nodetest.UsersFile(t, threeUsers)
	r := nodetest.Start(t, cfg)
	nodetest.WaitLeader([]*nodetest.Node{r})
	url := "nats://" + r.Config().NATSListen
	a, b := dialNATS(t, url, nats.UserInfo("a", "pa"), nats.NoReconnect()), dialNATS(t, url, nats.UserInfo("b", "pb"), nats.NoReconnect())
	if !a.responds("coord.v1.a.lock.get.x") || !b.responds("coord.v1.b.lock.get.x") || a.mayPublish("coord.v1.c.lock.get.x") {
		t.Fatal("the first file is not in effect")
	}
	again := func(text string) error {
		if err := os.WriteFile(cfg.NATSUsers, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return r.Tune(config.Tunables{LogLevel: "debug", PhiThreshold: 16})
	}
	for what, text := range map[string]string{"nobody": "", "wrong key": "user: [x]", "an operator": "operator: none"} {
		if err := again(text); err == nil || !strings.Contains(err.Error(), "nats-users") {
			t.Errorf("%s: %v", what, err)
		}
	}
	if !b.responds("coord.v1.b.lock.get.x") {
		t.Error("a rejected users file disconnected a client")
	}
	if err := again(`users: [{user: a, password: pa, namespaces: [a, c]}, {user: new, password: pn, namespaces: [b]}]`); err != nil {
		t.Fatal(err)
	}
	testenv.Eventually(t, "b to be disconnected", b.nc.IsClosed)
	if !a.nc.IsConnected() || !a.responds("coord.v1.a.lock.get.x") || !a.responds("coord.v1.c.lock.get.x") {
		t.Error("a was disconnected or lacks its new permissions")
	}
	if !dialNATS(t, url, nats.UserInfo("new", "pn")).responds("coord.v1.b.lock.get.x") {
		t.Error("the new user got no response")
	}
}

// authority is a NATS operator with one account, as nsc creates them.
type authority struct {
	t                 *testing.T
	dir               string
	operator, account nkeys.KeyPair
}

func newAuthority(t *testing.T) *authority {
	t.Helper()
	x := &authority{t: t, dir: t.TempDir()}
	var err error
	if x.operator, err = nkeys.CreateOperator(); err != nil {
		t.Fatal(err)
	}
	if x.account, err = nkeys.CreateAccount(); err != nil {
		t.Fatal(err)
	}
	op := jwt.NewOperatorClaims(x.key(x.operator))
	x.write("operator.jwt", x.sign(op, x.operator))
	x.write("coordd.jwt", x.sign(jwt.NewAccountClaims(x.key(x.account)), x.operator))
	return x
}

func (x *authority) key(k nkeys.KeyPair) string {
	x.t.Helper()
	public, err := k.PublicKey()
	if err != nil {
		x.t.Fatal(err)
	}
	return public
}

func (x *authority) sign(c jwt.Claims, by nkeys.KeyPair) string {
	x.t.Helper()
	token, err := c.Encode(by)
	if err != nil {
		x.t.Fatal(err)
	}
	return token
}

func (x *authority) write(name, text string) string {
	x.t.Helper()
	path := filepath.Join(x.dir, name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		x.t.Fatal(err)
	}
	return path
}

// user writes the credentials of a user with access to ns, or to everything if ns is empty.
func (x *authority) user(name, ns string) string {
	x.t.Helper()
	k, err := nkeys.CreateUser()
	if err != nil {
		x.t.Fatal(err)
	}
	c := jwt.NewUserClaims(x.key(k))
	if name != "node" {
		c.Pub.Deny.Add("coord.cluster.v1.members")
	}
	if ns != "" {
		c.Pub.Allow.Add(fmt.Sprintf("coord.v1.%s.>", ns))
		c.Pub.Deny.Add(fmt.Sprintf("coord.v1.%s.evt.>", ns), fmt.Sprintf("coord.v1.%s.watch.>", ns))
		c.Sub.Allow.Add(fmt.Sprintf("coord.v1.%s.evt.>", ns), fmt.Sprintf("coord.v1.%s.watch.>", ns), "_INBOX."+x.key(k)+".>")
	}
	seed, err := k.Seed()
	if err != nil {
		x.t.Fatal(err)
	}
	creds, err := jwt.FormatUserConfig(x.sign(c, x.account), seed)
	if err != nil {
		x.t.Fatal(err)
	}
	return x.write(name+".creds", string(creds))
}

// TestCredentialsSignedByOperator runs a node whose clients authenticate with operator-backed JWTs.
func TestCredentialsSignedByOperator(t *testing.T) {
	t.Parallel()
	x := newAuthority(t)
	x.user("node", "")
	cfg := nodetest.SingleConfig(t, "n1")
	cfg.NATSClusterListen = nodetest.FreeAddr(t)
	cfg.NATSUsers = x.write("users.yaml", "operator: operator.jwt\naccounts: [coordd.jwt]\nnode_credentials: node.creds\n")
	r := nodetest.Start(t, cfg)
	nodetest.WaitLeader([]*nodetest.Node{r})
	url := "nats://" + r.Config().NATSListen
	creds := nats.UserCredentials(x.user("a", "a"))
	useAll(t, connect(t, url, "a", creds))
	denied(t, "a lock of b", func() error { _, err := connect(t, url, "b", creds).TryLock(t.Context(), "x"); return err })
	checkNamespaces(t, dialNATS(t, url, creds), dialNATS(t, url, nats.UserCredentials(x.user("ops", ""))))
	if nc, err := nats.Connect(url, nats.UserCredentials(newAuthority(t).user("a", "a"))); err == nil {
		nc.Close()
		t.Error("credentials from another operator were accepted")
	}
	if err := r.Tune(config.Tunables{LogLevel: "debug", PhiThreshold: 16}); err != nil {
		t.Error(err)
	}
	useAll(t, connect(t, url, "a", creds))
}
