//go:build integration && linux

package cli

import (
	"fmt"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/clitest"
	"github.com/coordd/coordd/pkg/transport/credentials"
	"github.com/coordd/coordd/pkg/transport/credentials/credentialstest"
)

// editedNode is a node whose inputs are all in its working directory.
type editedNode struct {
	testenv.Node
	*testenv.Process
	dir             string
	settings, files map[string]string
}

// nodeEdit is a change of a node's original inputs. The value "" removes a setting or a file.
type nodeEdit struct {
	name            string
	settings, files map[string]string
	public          string // file that becomes readable by all users
	starts          bool
}

// install writes the original inputs with the edit.
func (n *editedNode) install(t *testing.T, e nodeEdit) {
	t.Helper()
	settings, files := maps.Clone(n.settings), maps.Clone(n.files)
	maps.Copy(settings, e.settings)
	for key, value := range settings {
		if value != "" {
			files["coordd.yaml"] += key + ": " + value + "\n"
		}
	}
	maps.Copy(files, e.files)
	for name, text := range files {
		path := filepath.Join(n.dir, name)
		check(t, os.RemoveAll(path))
		if text != "" {
			check(t, os.WriteFile(path, []byte(text), 0o600))
		}
		if name == e.public {
			check(t, os.Chmod(path, 0o644))
		}
	}
}

func (n *editedNode) launch(t *testing.T) {
	cmd := exec.Command("coordd", "serve", "--config", "coordd.yaml")
	cmd.Dir = n.dir
	cmd.Env = append(os.Environ(), "RUNTIME_DIRECTORY="+n.dir)
	n.Process = testenv.Start(t, cmd)
}

// reload follows ExecReload of the unit.
func (n *editedNode) reload(t *testing.T) (result string) {
	t.Helper()
	path := filepath.Join(n.dir, "coordd.reload")
	check(t, os.Truncate(path, 0))
	check(t, n.Signal(syscall.SIGHUP))
	testenv.Eventually(t, "the result of the reload", func() bool {
		text, err := os.ReadFile(path)
		check(t, err)
		result = strings.TrimSpace(string(text))
		return result != ""
	})
	return result
}

// predictsStart returns a check's first verdict on the next start. The check may also fail because
// the cluster has not recovered from the previous restart.
func predictsStart(t *testing.T, env []string, args ...string) (starts bool) {
	t.Helper()
	check(t, testenv.Poll("a verdict", func() error {
		stdout, stderr, code := clitest.Coordd(t, env, append(args, "--timeout", "1s")...)
		out := strings.Join(strings.Fields(stdout+stderr), " ")
		starts = code == exitOK
		if starts || strings.Contains(out, "n1 could not start again") || strings.Contains(out, "n1 failed to reload") {
			return nil
		}
		return fmt.Errorf("%v exited with code %d: %s", args, code, out)
	}))
	return starts
}

func TestChecksPredictNextStart(t *testing.T) {
	t.Parallel()
	type texts = map[string]string
	const users = "users: [{user: a, password: hush, admin: true}]"
	ca := credentialstest.New(t, "coordd")
	keyPair := func(member string, from time.Time) texts {
		pair, err := ca.Issue(credentials.Name{Cluster: "coordd", Member: member}, []string{"127.0.0.1"}, from, 2*time.Hour)
		check(t, err)
		return texts{"node.crt": string(pair.Cert), "node.key": string(pair.Key)}
	}
	var nodes []*editedNode
	var peers []string
	routes := testenv.Addresses(t, 3)
	for _, name := range []string{"n1", "n2", "n3"} {
		n := &editedNode{Node: testenv.NewNode(t, name), dir: t.TempDir(), files: keyPair(name, time.Now())}
		nodes = append(nodes, n)
		peers = append(peers, name+"="+n.Peer)
	}
	for i, n := range nodes {
		maps.Copy(n.files, texts{"ca.crt": string(ca.Cert), "clients.crt": string(testenv.NewWorkloadCA(t).PEM),
			"users": users, "tokens": "hush456789abcdef"})
		n.settings = texts{"name": n.Name, "data-dir": n.DataDir, "peers": strings.Join(peers, ","),
			"nats-listen": n.NATS, "http-listen": n.HTTP, "nats-cluster-listen": routes[i],
			"nats-routes": strings.Join(routes, ","), "node-tls-cert": "node.crt", "node-tls-key": "node.key",
			"node-tls-ca": "ca.crt", "client-tls-ca": "clients.crt", "nats-users": "users", "console-token-file": "tokens"}
		n.install(t, nodeEdit{})
		n.launch(t)
	}
	n := nodes[0]
	env := append(clitest.ClientEnv(nodes[1].NATSURL()), "COORDD_USER=a", "COORDD_PASSWORD=hush",
		"COORDD_TLS_CA="+filepath.Join(nodes[1].dir, "ca.crt"))
	busyUDP, err := net.ListenPacket("udp", "127.0.0.1:0")
	check(t, err)
	defer busyUDP.Close()
	localhost := func(addr string) string { return strings.Replace(addr, "127.0.0.1", "localhost", 1) }

	for _, e := range []nodeEdit{
		{name: "a setting that needs a restart", settings: texts{"peer-backlog": "7"}, starts: true},
		{name: "a free port", settings: texts{"nats-listen": testenv.Addresses(t, 1)[0]}, starts: true},
		{name: "another name for a held address", settings: texts{"nats-listen": localhost(n.NATS)}, starts: true},
		{name: "a renewed certificate", files: keyPair("n1", time.Now()), starts: true},
		{name: "a moved users file", settings: texts{"nats-users": "moved"}, files: texts{"moved": users, "users": ""}, starts: true},
		{name: "invalid YAML", files: texts{"coordd.yaml": "name: [hush"}},
		{name: "no configuration file", files: texts{"coordd.yaml": ""}},
		{name: "an unknown key", settings: texts{"hush": "1"}},
		{name: "an invalid value", settings: texts{"election-timeout-min": "hush"}},
		{name: "a tiny heartbeat period", settings: texts{"heartbeat-threshold": "0.00001"}},
		{name: "a tiny timeout", settings: texts{"connect-timeout": "1us"}},
		{name: "conflicting settings", settings: texts{"nats-external": nodes[1].NATSURL()}},
		{name: "an empty setting", settings: texts{"nats-users": `""`}},
		{name: "a new path without a file", settings: texts{"node-tls-key": "hush"}},
		{name: "an unprotected listener", settings: texts{"nats-listen": "0.0.0.0:0", "nats-users": "", "client-tls-ca": ""}},
		{name: "a busy port", settings: texts{"nats-listen": nodes[1].NATS}},
		{name: "a busy UDP port", settings: texts{"peer-transport": "udp", "udp-local": busyUDP.LocalAddr().String()}},
		{name: "two listeners on one port", settings: texts{"nats-listen": localhost(n.HTTP)}},
		{name: "another cluster", settings: texts{"cluster": "other", "node-tls-cert": "", "node-tls-key": "", "node-tls-ca": "", "client-tls-ca": ""}},
		{name: "another member's directory", settings: texts{"data-dir": nodes[1].DataDir}},
		{name: "a file as the directory", settings: texts{"data-dir": "tokens"}},
		{name: "invalid users", files: texts{"users": "users: [{hush: x}]"}},
		{name: "a public users file", public: "users"},
		{name: "a short token", files: texts{"tokens": "hush"}},
		{name: "a damaged key", files: texts{"node.key": "-----BEGIN PRIVATE KEY\nhush\n"}},
		{name: "an expired certificate", files: keyPair("n1", time.Now().Add(-3*time.Hour))},
		{name: "another member's certificate", files: keyPair("n2", time.Now())},
		{name: "a member CA for clients", files: texts{"clients.crt": string(ca.Cert)}},
	} {
		check(t, testenv.WaitReady(n.HTTP, n.Process))
		n.install(t, e)
		verdicts := make(map[string]bool)
		verdicts["member can-stop"] = predictsStart(t, env, "member", "can-stop", "n1")
		verdicts["check cluster"] = predictsStart(t, env, "check", "cluster")
		if status, _, _ := clitest.Coordd(t, env, "status", "-o", "json"); status == "" || strings.Contains(status, "hush") {
			t.Errorf("status with %s printed %q, want a status without secrets", e.name, status)
		}
		// The running node also reports that it has lost a file in use.
		result := n.reload(t)
		verdicts["reload"] = result == "ok" || e.files["moved"] != "" && strings.Contains(result, "--nats-users")
		check(t, n.Stop())
		n.launch(t)
		startErr := testenv.WaitReady(n.HTTP, n.Process)
		verdicts["start"] = startErr == nil
		for operation, ok := range verdicts {
			if ok != e.starts {
				t.Errorf("%s with %s had success=%v, want %v; the start returned %v", operation, e.name, ok, e.starts, startErr)
			}
		}
		n.Kill()
		n.install(t, nodeEdit{})
		n.launch(t)
	}

	// The process would start, but not as this member.
	check(t, testenv.WaitReady(n.HTTP, n.Process))
	n.install(t, nodeEdit{settings: texts{"data-dir": "empty"}})
	if result := n.reload(t); !strings.Contains(result, "holds no member") {
		t.Errorf("reload with an empty data directory returned %q, want an error for the directory", result)
	}

	renewed := keyPair("n1", time.Now())
	renewed["users"] = "users: [{user: b, password: new, admin: true}]"
	renewed["tokens"] = "short"
	n.install(t, nodeEdit{settings: texts{"log-level": "loud"}, files: renewed})
	if n.reload(t) == "ok" {
		t.Error("reload with an invalid setting succeeded, want an error")
	}
	_, stderr, code := clitest.Coordd(t, env, "lock", "get", "x", "--nats-url", n.NATSURL(), "--user", "b", "--password", "new")
	if code != exitOK {
		t.Errorf("lock get as a user of the failed reload exited with code %d, want 0: %s", code, stderr)
	}
	awaitLog(t, testNode{n.Node, n.Process}, "reloaded certificates", 1)
	n.install(t, nodeEdit{})
	if !predictsStart(t, env, "member", "can-stop", "n1") {
		t.Error("member can-stop failed after the correction, want success without a reload")
	}
}
