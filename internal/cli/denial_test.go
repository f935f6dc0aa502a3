package cli

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/clitest"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
)

// endless marks the arguments of a command that runs for a long time once it has permission.
const endless = "!"

const inSession = " --session 9 --secret-file DIR/secret"

// clientCommands has sample arguments for each command that connects to a cluster.
var clientCommands = map[string]string{
	"lock get": "x", "lock ls": "", "lock marks": "", "lock release": "x --force --reason test",
	"lock resize": "x --limit 2", "lock run": "x -- true", "lock unmark": "x k", "lock watch": endless + "x",
	"lock why": "x", "job forget": "x", "job get": "x", "job ls": "", "job next": "x",
	"election campaign": "e -- true", "election hand-over": "e --to 8 --fence 1" + inSession, "election ls": "",
	"election observe": endless + "e", "election proclaim": "e --value v --fence 1" + inSession,
	"election resign": "e --fence 1" + inSession, "shard forget": "g", "shard ls": "",
	"shard run": endless + "g --count 1 -- true", "session close": "9 --secret-file DIR/secret", "session get": "9",
	"session ls": "", "session open": "--secret-file DIR/new", "id get": "s", "id inspect": "5 --seq s", "id next": "",
	"id timestamp": "", "seq advance": "s --to 9", "seq confirm": "s --number 1 --fence 1" + inSession, "seq create": "s",
	"seq delete": "s", "seq get": "s", "seq ls": "", "seq reserve": "s" + inSession, "seq run": "s -- true",
	"worker accept-clock": "", "worker confirm": "p --floor 2030-01-01T00:00:00Z --old-cluster-stopped",
	"worker get": "p", "worker ls": "",
	"status": "", "member add": "n1 --address 127.0.0.1:1", "member apply": "DIR/members --dry-run",
	"member can-stop": "n1", "member ls": "", "member promote": "n9", "member remove": "n9", "member replace": "n9",
	"member standby": "n9", "member watch": endless, "leader transfer": "n9", "quota get": "", "quota ls": "",
	"quota set": "b --holds 9", "fence advance": "--above 9", "snapshot compact": "", "snapshot save": "DIR/backup",
	"upgrade finish": "", "check cluster": "", "drill": endless, "bench": endless,
}

// localCommands inherit the client flags, but need no cluster.
var localCommands = []string{"shard of", "member recover", "snapshot cp", "snapshot inspect", "snapshot ls",
	"snapshot restore", "pki check"}

// TestDenialOfEveryCommandNamesSufficientKey runs each command without permission, and then as a user
// that has only the key in the denial. The user of one namespace does not select it.
func TestDenialOfEveryCommandNamesSufficientKey(t *testing.T) {
	t.Parallel()
	run := startUsersNode(t)
	dir := t.TempDir()
	testenv.Must(t, os.WriteFile(filepath.Join(dir, "secret"), []byte("c2VjcmV0\n"), 0o600))
	testenv.Must(t, os.WriteFile(filepath.Join(dir, "members"), []byte("members: [{name: n1, address: '127.0.0.1:1'}]\n"), 0o600))
	var visit func(*cobra.Command)
	visit = func(cmd *cobra.Command) {
		for _, sub := range cmd.Commands() {
			visit(sub)
		}
		name := subcommand(cmd)
		if cmd.HasSubCommands() || cmd.Hidden || cmd.Flag("user") == nil || slices.Contains(localCommands, name) {
			return
		}
		t.Run(name, func(t *testing.T) {
			sample, listed := clientCommands[name]
			if !listed {
				t.Fatalf("clientCommands lacks %q, want sample arguments", name)
			}
			sample, runsLong := strings.CutPrefix(sample, endless)
			args := strings.Fields(name + " " + strings.ReplaceAll(sample, "DIR", dir))
			denial, _ := run(t, "outsider", "a", args...)
			user := nodetest.UserWithKey(t, name, denial)
			if strings.Contains(denial, "WithNamespace") {
				t.Errorf("%s printed %q, want the flag instead of the Go option", name, denial)
			}
			if runsLong {
				return
			}
			if out, code := run(t, user, "", args...); code == exitDenied || code == exitUsage {
				t.Errorf("%s with the key %s exited with %d: %s; want no denial", name, user, code, out)
			}
		})
	}
	visit(newRoot())
}

// startUsersNode returns a function that runs coordd as a user of nodetest.KeyUsers.
func startUsersNode(t *testing.T) func(t *testing.T, user, namespace string, args ...string) (out string, code int) {
	t.Helper()
	cfg := nodetest.SingleConfig(t, "n1")
	cfg.NATSUsers = nodetest.UsersFile(t, nodetest.KeyUsers)
	r := nodetest.Start(t, cfg)
	nodetest.WaitLeader([]*nodetest.Node{r})
	return func(t *testing.T, user, namespace string, args ...string) (string, int) {
		t.Helper()
		env := append(clitest.ClientEnv("nats://"+r.Config().NATSListen),
			"COORDD_USER="+user, "COORDD_PASSWORD=secret", "COORDD_NAMESPACE="+namespace)
		stdout, stderr, code := clitest.Coordd(t, env, args...)
		return stdout + stderr, code
	}
}

func TestCommandsReportOnlyNamespace(t *testing.T) {
	t.Parallel()
	run := startUsersNode(t)
	printenv := []string{"--", "sh", "-c", "echo in=$COORDD_NAMESPACE."}
	for _, step := range []struct {
		user string
		args []string
		code int
		want string
	}{
		{"namespaces", append([]string{"lock", "run", "x"}, printenv...), 0, "in=a."},
		{"namespaces", append([]string{"seq", "run", "invoices"}, printenv...), 1, `not found in namespace "a"`},
		{"namespaces", []string{"seq", "create", "invoices", "--dense"}, 0, ""},
		{"namespaces", append([]string{"seq", "run", "invoices"}, printenv...), 0, "in=a."},
		{"namespaces", []string{"__complete", "seq", "get", "inv"}, 0, "invoices"},
		{"namespaces", []string{"shard", "run", "g", "--count", "1", "--", "sh", "-c",
			"echo in=$COORDD_NAMESPACE.; kill $PPID"}, -1, "in=a."},
		{"namespaces", []string{"status"}, exitDenied, "the cluster has a leader and a quorum"},
		{"namespaces", []string{"lock", "ls", "--namespace", "default"}, exitDenied, "`namespaces: [default]`"},
		{"namespaces", []string{"lock", "ls", "--namespace", ""}, exitUsage, "invalid --namespace"},
		{"outsider", []string{"lock", "ls"}, exitDenied, "set --namespace (the user has x, y)"},
	} {
		out, code := run(t, step.user, "", step.args...)
		if step.code >= 0 && code != step.code || !strings.Contains(out, step.want) {
			t.Errorf("%q as %s exited with %d and printed %q, want %d and %q", step.args, step.user, code, out, step.code, step.want)
		}
	}
}
