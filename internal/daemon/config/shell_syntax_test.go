package config

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/coordd/coordd/pkg/raft/storage/badgerlog"
)

// resolveSetting returns the result of Resolve for one setting.
func resolveSetting(t *testing.T, name, value string) (*Config, error) {
	t.Helper()
	set := pflag.NewFlagSet("", pflag.ContinueOnError)
	flags := NewFlags(set)
	if err := set.Set(name, value); err != nil {
		t.Fatal(err)
	}
	return flags.Config, flags.Resolve()
}

func TestResolveRejectsShellSyntaxInEveryPath(t *testing.T) {
	t.Parallel()
	for _, name := range []string{
		"data-dir", "nats-users", "console-token-file", "console-operator-token-file", "node-tls-cert", "node-tls-key",
		"node-tls-ca", "node-tls-ca-dir", "client-tls-ca", "nats-password-file", "nats-nkey", "nats-creds", "nats-ca",
	} {
		for _, path := range []string{
			"~", "~/coordd", "~ann/coordd", "$HOME/coordd", "/srv/${NAME}/data", "/srv/n-$ID", "./~", "./~/c", "$(pwd)/c",
			"/srv/$(cat /etc/name)/c", "`pwd`/c", "%h/c", "%APPDATA%/c", "/srv/%NAME%/c",
		} {
			_, err := resolveSetting(t, name, path)
			if err == nil || !strings.HasPrefix(err.Error(), "--"+name+": ") || !strings.Contains(err.Error(), path) {
				t.Errorf("Resolve with %s: %s returned %v, want an error that names both", name, path, err)
			}
		}
		for _, path := range []string{
			"data~", "/srv/~old/data", "/srv/c$/data", "/srv/$1", "/srv/%h/c", "50%/c", "a%20b", "it`s", "data (old)",
		} {
			if _, err := resolveSetting(t, name, path); err != nil {
				t.Errorf("Resolve with %s: %s returned %v, want nil", name, path, err)
			}
		}
	}
}

func TestResolveAcceptsLiteralPathsThatExist(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	for _, name := range []string{"~", "~/users", "$disk"} {
		if err := os.Mkdir(name, 0o700); err != nil {
			t.Fatal(err)
		}
	}
	for name, path := range map[string]string{"nats-users": "~/users", "data-dir": filepath.Join(dir, "$disk/data")} {
		if _, err := resolveSetting(t, name, path); err != nil {
			t.Errorf("Resolve with %s: %s returned %v, want nil", name, path, err)
		}
	}
	if _, err := resolveSetting(t, "data-dir", "~/coordd"); err == nil {
		t.Error("Resolve accepted a directory named ~ without a member, want an error")
	}

	log, err := badgerlog.Open(badgerlog.Options{Dir: "~/coordd", ClusterName: "coordd", Member: 1, MemberName: "n1"})
	if err != nil {
		t.Fatal(err)
	}
	if err := log.Close(); err != nil {
		t.Fatal(err)
	}
	cfg, err := resolveSetting(t, "data-dir", "~/coordd")
	if want := filepath.Join(dir, "~/coordd"); err != nil || !strings.Contains(strings.Join(cfg.Warnings, ""), want) {
		t.Errorf("Resolve with a member in ~/coordd returned %v and the warnings %q, want nil and a warning with %s",
			err, cfg.Warnings, want)
	}
}
