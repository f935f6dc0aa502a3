package cli

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv/clitest"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
)

const teamUsers = `users:
  - {user: admin, password: secret, admin: true}
  - {user: lead, password: secret, admin: true, namespaces: [billing]}
  - {user: several, password: secret, namespaces: [default, billing]}
  - {user: all, password: secret, namespaces: ["*"]}
  - {user: one, password: secret, namespaces: [billing]}
  - {user: named, password: secret, namespaces: [billing], names: [x]}
`

// startTeamNode returns a function that runs a command line as a user of teamUsers.
func startTeamNode(t *testing.T) func(user, line string) (stdout, stderr string, code int) {
	t.Helper()
	cfg := nodetest.SingleConfig(t, "n1")
	cfg.NATSUsers = nodetest.UsersFile(t, teamUsers)
	r := nodetest.Start(t, cfg)
	nodetest.WaitLeader([]*nodetest.Node{r})
	return func(user, line string) (string, string, int) {
		env := append(clitest.ClientEnv("nats://"+r.Config().NATSListen),
			"COORDD_USER="+user, "COORDD_PASSWORD=secret", "COORDD_NAMESPACE=")
		return clitest.Coordd(t, env, strings.Fields(line)...)
	}
}

func TestAbsentObjectNamesImplicitNamespace(t *testing.T) {
	t.Parallel()
	run := startTeamNode(t)
	const note = `coordd: used namespace "default"; set --namespace to select another`
	for _, tc := range []struct {
		user, want string
		lines      []string
	}{
		{"admin", note + "\n", []string{"lock get x", "lock get x -o json", "lock why x", "job get x", "job next x",
			"lock release x --force --reason r", "lock release x --force --reason r --fence 9", "seq get x",
			"session get 99", "worker get x"}},
		{"all", note + "\n", []string{"lock resize x --limit 2", "lock unmark x k", "job forget x", "shard forget x",
			"seq delete x"}},
		{"lead", note + " (the user has billing)\n", []string{"lock get x"}},
		{"several", note + " (the user has billing)\n", []string{"lock get x"}},
		{"admin", "", []string{"lock get x --namespace default", "member remove n9", "quota get"}},
		{"one", "", []string{"lock get x", "job get x"}},
		{"all", "", []string{"seq create s", "seq get s"}},
	} {
		for _, line := range tc.lines {
			stdout, stderr, _ := run(tc.user, line)
			hasNote := strings.Contains(stdout+stderr, "used namespace")
			if !strings.HasSuffix(stderr, tc.want) || hasNote != (tc.want != "") {
				t.Errorf("%s as %s printed %q to stderr, want the note %q", line, tc.user, stderr, tc.want)
			}
		}
	}
	if _, stderr, code := run("admin", "job get x -o json"); code != exitError || !json.Valid([]byte(stderr)) {
		t.Errorf("job get -o json exited with %d and printed %q, want 1 and one JSON document", code, stderr)
	}
}

func TestEmptyListNamesNamespace(t *testing.T) {
	t.Parallel()
	run := startTeamNode(t)
	check := func(user, line, want string) {
		t.Helper()
		if _, stderr, code := run(user, line); code != exitOK || stderr != want {
			t.Errorf("%s as %s exited with %d and printed %q, want 0 and %q", line, user, code, stderr, want)
		}
	}
	const note = "coordd: no results in namespace \"billing\"\n"
	for _, line := range []string{"lock ls", "lock ls x --contains y", "lock marks", "lock why x", "job ls --unhealthy",
		"election ls", "session ls", "seq ls", "worker ls", "shard ls", "shard ls x"} {
		check("admin", line, "coordd: used namespace \"default\"; set --namespace to select another\n")
		check("admin", line+" --namespace billing -o yaml", note)
		check("one", line+" -o json", note)
	}
	for _, line := range []string{"seq create s", "seq ls", "seq ls -o json", "seq ls -o yaml"} {
		check("one", line, "")
	}
	check("admin", "quota ls -o json", "")
}

func TestDenialHasOnlyRelevantAdvice(t *testing.T) {
	t.Parallel()
	run := startTeamNode(t)
	for _, tc := range []struct{ user, line, want, not string }{
		{"named", "shard run g --count 1 -- true", "no `names`", "NATS reported"},
		{"one", "quota ls", "`admin: true`", "--namespace"},
		{"one", "fence advance --above 9", "`admin: true`", "--namespace"},
		{"one", "lock release x --force --reason r --fence 9", "an admin must set --namespace", "NATS reported"},
	} {
		_, stderr, code := run(tc.user, tc.line)
		if code != exitDenied || !strings.Contains(stderr, tc.want) || strings.Contains(stderr, tc.not) {
			t.Errorf("%s exited with %d and printed %q, want %d and %q without %q",
				tc.line, code, stderr, exitDenied, tc.want, tc.not)
		}
	}
}
