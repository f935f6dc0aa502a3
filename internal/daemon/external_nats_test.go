package daemon_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
	"github.com/coordd/coordd/pkg/transport/credentials/credentialstest"
)

// startDeployedNATS starts a server with the configuration in deploy/nats, on free loopback ports.
// seeds are the key files that replace the sample keys of the nodes, a client and an operator.
func startDeployedNATS(t *testing.T) (s *server.Server, ca string, seeds []string) {
	t.Helper()
	files := credentialstest.New(t, "coordd").Files(t, t.TempDir(), "n1")
	for name, value := range map[string]string{"NATS_SERVER_NAME": "nats-1", "NATS_TLS_CERT": files.Cert, "NATS_TLS_KEY": files.Key, "NATS_TLS_CA": files.Authority} {
		t.Setenv(name, value)
	}
	text, err := os.ReadFile(natsSample)
	if err != nil {
		t.Fatal(err)
	}
	users := regexp.MustCompile(`\{nkey: "(U[A-Z0-9]{55})"`).FindAllSubmatch(text, -1)
	if len(users) != 3 {
		t.Fatalf("%d users in the configuration", len(users))
	}
	dir := t.TempDir()
	for i, u := range users {
		pair, err := nkeys.CreateUser()
		if err != nil {
			t.Fatal(err)
		}
		seed, err := pair.Seed()
		if err != nil {
			t.Fatal(err)
		}
		public, err := pair.PublicKey()
		if err != nil {
			t.Fatal(err)
		}
		seeds = append(seeds, filepath.Join(dir, fmt.Sprint(i, ".nk")))
		if err := os.WriteFile(seeds[i], seed, 0o600); err != nil {
			t.Fatal(err)
		}
		text = bytes.ReplaceAll(text, u[1], []byte(public))
	}
	path := filepath.Join(dir, "nats-server.conf")
	if err := os.WriteFile(path, text, 0o600); err != nil {
		t.Fatal(err)
	}
	opts, err := server.ProcessConfigFile(path)
	if err != nil {
		t.Fatal(err)
	}
	opts.Cluster.Host, opts.Cluster.Port = "127.0.0.1", server.RANDOM_PORT
	return nodetest.StartExternalNATS(t, nodetest.FreeAddr(t), *opts), files.Authority, seeds
}

func withNKey(t *testing.T, seed string) nats.Option {
	t.Helper()
	o, err := nats.NkeyOptionFromSeed(seed)
	if err != nil {
		t.Fatal(err)
	}
	return o
}

// TestDeployedNATSConfigurationOnOneNode is TestDeployedNATSConfiguration without peers.
func TestDeployedNATSConfigurationOnOneNode(t *testing.T) {
	checkDeployedNATS(t, []config.Config{nodetest.SingleConfig(t, "n1")}, denied)
}

// checkDeployedNATS runs nodes and clients against a server with the configuration in deploy/nats
// and fresh keys. It sets environment variables, so its test cannot be parallel.
func checkDeployedNATS(t *testing.T, cfgs []config.Config, denied denialCheck) {
	outside, ca, seeds := startDeployedNATS(t)
	url := strings.Replace(outside.ClientURL(), "nats://", "tls://", 1)
	for i := range cfgs {
		cfgs[i].NATSListen, cfgs[i].NATSExternal = "", url
		cfgs[i].NATSLogin = config.NATSLogin{NKeyFile: seeds[0], CAFile: ca}
	}
	nodes := nodetest.StartAll(t, cfgs)
	nodetest.WaitLeader(nodes)
	trust := nats.RootCAs(ca)
	a, operator := dialNATS(t, url, trust, withNKey(t, seeds[1])), dialNATS(t, url, trust, withNKey(t, seeds[2]))
	checkNamespaces(t, a, operator)
	checkTable(t, outside) // before clients add their subscriptions
	useAll(t, connect(t, url, "a", trust, withNKey(t, seeds[1])))
	denied(t, "a lock of b", func() error {
		_, err := connect(t, url, "b", trust, withNKey(t, seeds[1])).TryLock(t.Context(), "x")
		return err
	})
	for _, r := range nodes {
		if strings.Contains(r.Log.String(), "NATS permission denied") || strings.Contains(r.Log.String(), "lacks a permission") {
			t.Errorf("a node lacks a permission:\n%s", r.Log)
		}
	}
}

// wildcards matches the trailing wildcards of a subscription.
var wildcards = regexp.MustCompile(`(\.[*>])+$`)

// checkTable requires that every subscription of the nodes appears in the subject table, from which
// permissions are derived and tested.
func checkTable(t *testing.T, s *server.Server) {
	t.Helper()
	known := map[string]bool{}
	for _, row := range verb.Subjects() {
		known[wildcards.ReplaceAllString(row.All("*"), "")] = true
		known[row.In("*", "n1")], known[row.In("*", "n2")], known[row.In("*", "n3")] = true, true, true
	}
	z, err := s.Subsz(&server.SubszOptions{Subscriptions: true, Limit: 10000})
	if err != nil {
		t.Fatal(err)
	}
	found := 0
	for _, sub := range z.Subs {
		if !strings.HasPrefix(sub.Subject, "coord.") {
			continue
		}
		found++
		_, subject := verb.SplitUserSubject(strings.Replace(sub.Subject, ".~.", ".*.", 1))
		if !known[wildcards.ReplaceAllString(subject, "")] {
			t.Errorf("a node listens on %s, which is not in the table", sub.Subject)
		}
	}
	if found < 60 {
		t.Errorf("only %d subscriptions were found", found)
	}
}
