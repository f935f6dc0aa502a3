package daemon_test

import (
	"io"
	"os"
	"sync"
	"testing"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nkeys"

	"github.com/coordd/coordd/internal/daemon"
	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
)

func TestStatusDoesNotWaitForHungCheck(t *testing.T) {
	t.Parallel()
	cfg := nodetest.SingleConfig(t, "n1")
	testenv.Must(t, cfg.Complete())
	d := daemon.New(cfg, io.Discard)
	hung := make(chan struct{})
	resume := sync.OnceFunc(func() { close(hung) })
	d.ReadConfig = func() (*config.Config, error) {
		<-hung
		return &cfg, nil
	}
	testenv.Must(t, d.Start(t.Context()))
	defer d.Stop(t.Context(), nil)
	defer resume()
	if got := d.Service().Status().GetUnusableFiles(); len(got) != 1 || got[0] != "unchecked" {
		t.Errorf("Status during a hung check returned the unusable files %q, want unchecked", got)
	}
	resume()
	testenv.Eventually(t, "the result of the check", func() bool { return d.Service().Status().GetUnusableFiles() == nil })
}

func TestStatusReportsLostExternalPassword(t *testing.T) {
	t.Parallel()
	addr := nodetest.FreeAddr(t)
	nodetest.StartExternalNATS(t, addr, server.Options{Username: "node", Password: "secret"})
	cfg := nodetest.ExternalConfig(t, "n1", "nats://"+addr, "")
	cfg.NATSLogin = config.NATSLogin{User: "node", PasswordFile: nodetest.UsersFile(t, "secret")}
	r := nodetest.Start(t, cfg)
	r.WaitReady()
	expectUnusableFiles(t, r)
	testenv.Must(t, os.Remove(cfg.NATSLogin.PasswordFile))
	expectUnusableFiles(t, r, "configuration")
}

func TestCheckNodeLoginAgreesWithStart(t *testing.T) {
	t.Parallel()
	for name, edit := range map[string]func(*jwt.UserClaims, *jwt.AccountClaims){
		"valid":           func(*jwt.UserClaims, *jwt.AccountClaims) {},
		"expired user":    func(u *jwt.UserClaims, _ *jwt.AccountClaims) { u.Expires = 1 },
		"expired account": func(_ *jwt.UserClaims, a *jwt.AccountClaims) { a.Expires = 1 },
		"revoked user":    func(u *jwt.UserClaims, a *jwt.AccountClaims) { a.Revocations = jwt.RevocationList{u.Subject: 1 << 40} },
	} {
		t.Run(name, func(t *testing.T) {
			x := newAuthority(t)
			key, err := nkeys.CreateUser()
			testenv.Must(t, err)
			seed, err := key.Seed()
			testenv.Must(t, err)
			user, account := jwt.NewUserClaims(x.key(key)), jwt.NewAccountClaims(x.key(x.account))
			edit(user, account)
			creds, err := jwt.FormatUserConfig(x.sign(user, x.account), seed)
			testenv.Must(t, err)
			x.write("node.creds", string(creds))
			x.write("coordd.jwt", x.sign(account, x.operator))
			cfg := nodetest.SingleConfig(t, "n1")
			cfg.NATSUsers = x.write("users.yaml", "operator: operator.jwt\naccounts: [coordd.jwt]\nnode_credentials: node.creds\n")
			testenv.Must(t, cfg.Complete())
			d := daemon.New(cfg, io.Discard)
			checkErr, startErr := cfg.CheckNodeLogin(), d.Start(t.Context())
			if startErr == nil {
				defer d.Stop(t.Context(), nil)
			}
			if want := name == "valid"; (checkErr == nil) != want || (startErr == nil) != want {
				t.Errorf("CheckNodeLogin returned %v and Start returned %v, want success=%v", checkErr, startErr, want)
			}
		})
	}
}
