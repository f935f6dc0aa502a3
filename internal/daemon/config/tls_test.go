package config

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/coordd/coordd/pkg/transport/credentials"
	"github.com/coordd/coordd/pkg/transport/credentials/credentialstest"
)

// TestPublicAddressRequiresUsers checks that remote clients require both TLS and authentication.
func TestPublicAddressRequiresUsers(t *testing.T) {
	t.Parallel()
	files := credentialstest.New(t, "coordd").Files(t, t.TempDir(), "n1")
	users := filepath.Join(t.TempDir(), "users.yaml")
	if err := os.WriteFile(users, []byte("users:\n  - {user: a, password: pa, namespaces: [a]}\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for what, c := range map[string]struct{ tls, users, ok bool }{"nothing": {}, "TLS": {tls: true}, "users": {users: true}, "both": {true, true, true}} {
		cfg := valid(func(cfg *Config) {
			cfg.NATSListen = "0.0.0.0:4222"
			if c.tls {
				cfg.NodeTLSCert, cfg.NodeTLSKey, cfg.NodeTLSCA = files.Cert, files.Key, files.Authority
			}
			if c.users {
				cfg.NATSUsers = users
			}
		})
		if err := cfg.Complete(); (err == nil) != c.ok {
			t.Errorf("with %s: %v", what, err)
		}
	}
}

// Each invalid file is rejected at startup, with an error that names its flag.
func TestTLSRejectsInvalidCertificateFiles(t *testing.T) {
	t.Parallel()
	a := credentialstest.New(t, "coordd")
	other := credentialstest.New(t, "coordd")
	n1, n2, n3 := a.Files(t, t.TempDir(), "n1"), a.Files(t, t.TempDir(), "n2"), other.Files(t, t.TempDir(), "n1")
	for name, test := range map[string]struct {
		files         credentials.Config
		setting, want string
	}{
		"good":                     {n1, "", ""},
		"of another member":        {n2, "node-tls-cert", `issued for member "n2", but this node is member "n1"`},
		"with another key":         {credentials.Config{Cert: n1.Cert, Key: n2.Key, Authority: n1.Authority}, "node-tls-key", "does not match"},
		"with another authority":   {credentials.Config{Cert: n1.Cert, Key: n1.Key, Authority: n3.Authority}, "node-tls-cert", "add the issuing CA"},
		"without a key":            {credentials.Config{Cert: n1.Cert, Authority: n1.Authority}, "node-tls-key", "must be set together"},
		"with a missing authority": {credentials.Config{Cert: n1.Cert, Key: n1.Key, Authority: n1.Authority + "x"}, "node-tls-ca", "no such file"},
	} {
		c := valid(func(c *Config) {
			c.PeerListen, c.NodeTLSCert, c.NodeTLSKey, c.NodeTLSCA = "0.0.0.0:1", test.files.Cert, test.files.Key, test.files.Authority
		})
		err := c.Complete()
		if test.want == "" && err != nil || test.want != "" && (err == nil || !strings.HasPrefix(err.Error(), "--"+test.setting+": ") || !strings.Contains(err.Error(), test.want)) {
			t.Errorf("certificate %s: %v", name, err)
		}
	}
}

// Without TLS, the setting would promise a protection that the node cannot provide.
func TestDistrustOfLocalCallersRequiresTLS(t *testing.T) {
	t.Parallel()
	cfg := valid(func(c *Config) { c.HTTPDistrustLocal = true })
	if err := cfg.Complete(); err == nil || !strings.Contains(err.Error(), "--http-trust-local") {
		t.Errorf("Complete without TLS returned %v, want an error about --http-trust-local", err)
	}
	cfg = valid(func(c *Config) { c.HTTPDistrustLocal = true })
	cfg.Insecure = true
	if err := cfg.Complete(); err != nil {
		t.Errorf("Complete with --insecure returned %v, want no error", err)
	}
}

func TestTrustFlagsReachTheConfig(t *testing.T) {
	t.Parallel()
	for args, distrust := range map[string]bool{"--node-tls-ca-dir=cas": false, "--node-tls-ca-dir=cas --http-trust-local=false": true} {
		set := pflag.NewFlagSet("serve", pflag.ContinueOnError)
		flags := NewFlags(set)
		if err := errors.Join(set.Parse(strings.Fields(args)), flags.Resolve()); err != nil {
			t.Fatalf("parsing %q returned %v, want no error", args, err)
		}
		if got := flags.Config.HTTPDistrustLocal; got != distrust {
			t.Errorf("%q sets HTTPDistrustLocal to %v, want %v", args, got, distrust)
		}
		if got := flags.Config.Credentials().AuthorityDir; got != "cas" {
			t.Errorf("%q sets AuthorityDir to %q, want cas", args, got)
		}
	}
}
