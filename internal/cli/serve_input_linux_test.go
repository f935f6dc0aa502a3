package cli

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/clitest"
	"github.com/coordd/coordd/pkg/transport/credentials/credentialstest"
)

// fifoWith returns a FIFO that yields text once. With thenDelete, the writer deletes the FIFO.
func fifoWith(t *testing.T, text string, thenDelete bool) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "fifo")
	check(t, syscall.Mkfifo(path, 0o600))
	script := `printf %s "$2" > "$1"`
	if thenDelete {
		script += `; rm "$1"`
	}
	testenv.Start(t, exec.Command("sh", "-c", script, "sh", path, text))
	return path
}

func awaitLog(t *testing.T, n testNode, text string, count int) {
	t.Helper()
	testenv.Eventually(t, "the log line "+text, func() bool { return strings.Count(n.Output(), text) >= count })
}

func TestEveryInputMayBeAPipe(t *testing.T) {
	t.Parallel()
	pki := t.TempDir()
	workloads := t.TempDir()
	for _, args := range [][]string{
		{"pki", "init", "--dir", pki}, {"pki", "issue", "--dir", pki, "--name", "n1"}, {"pki", "init", "--dir", workloads},
	} {
		if _, errOut, code := clitest.Coordd(t, os.Environ(), args...); code != exitOK {
			t.Fatalf("%v exited with code %d, want 0: %s", args, code, errOut)
		}
	}
	piped := func(dir, name string) string {
		text, err := os.ReadFile(filepath.Join(dir, name))
		check(t, err)
		return fifoWith(t, string(text), name == "n1.key")
	}
	n := startNode(t,
		"--config", fifoWith(t, "log-level: debug\n", false),
		"--nats-users", fifoWith(t, "users: [{user: a, password: pa, namespaces: [default]}]", true),
		"--console-token-file", fifoWith(t, "0123456789abcdef", false),
		"--console-operator-token-file", fifoWith(t, "fedcba9876543210", true),
		"--node-tls-cert", piped(pki, "n1.crt"), "--node-tls-key", piped(pki, "n1.key"),
		"--node-tls-ca", piped(pki, "ca.crt"), "--client-tls-ca", piped(workloads, "ca.crt"))
	check(t, n.Signal(syscall.SIGHUP))
	awaitLog(t, n, "reloaded settings: node=n1 log_level=debug", 1)
	awaitLog(t, n, "a pipe is read only at the start; keeping the contents of --nats-users, ", 1)

	_, errOut, code := clitest.Coordd(t, clitest.ClientEnv(n.NATSURL()), "lock", "get", "x",
		"--config", fifoWith(t, "user: a\npassword: pa\n", false), "--tls-ca", piped(pki, "ca.crt"),
		"--tls-cert", piped(pki, "n1.crt"), "--tls-key", piped(pki, "n1.key"))
	if code != exitOK {
		t.Errorf("lock get with piped files exited with code %d, want 0: %s", code, errOut)
	}
	check(t, n.Stop())
}

func TestPipesCauseNoFalseAlarm(t *testing.T) {
	t.Parallel()
	certs := credentialstest.New(t, "coordd").Files(t, t.TempDir(), "n1")
	key, err := os.ReadFile(certs.Key)
	check(t, err)
	fifo := fifoWith(t, string(key), false)
	n := testNode{Node: testenv.NewNode(t, "n1")}
	cmd := n.Command("coordd", "--config", "/dev/stdin", "--node-tls-cert", certs.Cert,
		"--node-tls-ca", certs.Authority, "--node-tls-key", filepath.Base(fifo))
	cmd.Dir = filepath.Dir(fifo)
	cmd.Stdin = strings.NewReader("insecure: true\n")
	n.Process = testenv.Start(t, cmd)
	check(t, testenv.WaitReady(n.HTTP, n.Process))
	// A script prepares the FIFO for the next start.
	check(t, syscall.Mkfifo(fifo+".new", 0o600))
	check(t, os.Rename(fifo+".new", fifo))
	check(t, n.Signal(syscall.SIGHUP))
	awaitLog(t, n, "reloaded settings", 1)
	if stdout, stderr, code := clitest.Coordd(t, clitest.ClientEnv(n.NATSURL()), "check", "cluster"); code != exitOK {
		t.Errorf("check cluster exited with code %d, want 0: %s%s", code, stdout, stderr)
	}
	check(t, n.Stop())
}

func TestReloadRejectsNewPipe(t *testing.T) {
	t.Parallel()
	file := writeTemp(t, "log-level: info\n")
	n := startNode(t, "--config", file)
	fifo := filepath.Join(t.TempDir(), "fifo")
	check(t, syscall.Mkfifo(fifo, 0o600))
	check(t, os.WriteFile(file, []byte("nats-users: "+fifo), 0o600))
	check(t, n.Signal(syscall.SIGHUP))
	awaitLog(t, n, "fifo: must be a regular file", 1)
	check(t, n.Stop())
}

func TestSignalEndsWaitForPipe(t *testing.T) {
	t.Parallel()
	for _, flag := range []string{"--config", "--nats-users"} {
		fifo := filepath.Join(t.TempDir(), "fifo")
		check(t, syscall.Mkfifo(fifo, 0o600))
		p := testenv.Start(t, testenv.NewNode(t, "n1").Command("coordd", flag, fifo))
		writer, err := os.OpenFile(fifo, os.O_WRONLY, 0) // returns once the node has opened the FIFO
		check(t, err)
		check(t, p.Signal(syscall.SIGTERM))
		clitest.ExitCode(t, p)
		check(t, writer.Close())
	}
}

func TestNodeLogsLikelyMistakes(t *testing.T) {
	t.Parallel()
	users := writeTemp(t, "users:\n- {user: a, password: $hush, namespaces: a, names: ['${HUSH}', 'jobs/*']}\n"+
		"- {user: b, password: !hush word, admin: true}\n- {user: c, password: 'hush ', admin: true}\n---\nusers: []\n")
	n := startNode(t,
		"--config", writeTemp(t, "compaction-bytes: 6400\nmetadata: {zone: $HUSH, rack: !env RACK}\n"),
		"--nats-users", users, "--console-token-file", writeTemp(t, "$HUSH_CONSOLE_TOKEN\n"))
	warnings := []string{
		"--compaction-bytes is only 6400 bytes",
		"the value of --metadata looks like a variable",
		users + ":2: the value of password looks like a variable",
		users + ":2: the value of names looks like a variable",
		users + ":2: the value of names contains *",
		users + ":3: the value of password starts with !",
		users + ":4: the value of password starts or ends with a space",
		":2: the value of metadata starts with !",
		users + ": ignoring the text after the first YAML document",
		"a token in --console-token-file looks like a variable",
	}
	for _, warning := range warnings {
		awaitLog(t, n, warning, 1)
	}
	check(t, n.Signal(syscall.SIGHUP))
	for _, warning := range warnings {
		awaitLog(t, n, warning, 2)
	}
	if log := n.Output(); strings.Contains(log, "hush") || strings.Contains(log, "HUSH_CONSOLE_TOKEN") {
		t.Errorf("the log contains a secret, want only its location:\n%s", log)
	}
	check(t, n.Stop())
}
