package daemon_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/internal/daemon/datadir"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
	"github.com/coordd/coordd/pkg/client"
)

// teamUsers returns a users file in which the user team has the given namespaces, or does not exist.
func teamUsers(namespaces string) string {
	users := "users:\n  - {user: admin, password: secret, admin: true}\n  - {user: monitor, password: secret, status: true}\n"
	if namespaces == "" {
		return users
	}
	return users + "  - {user: team, password: secret, namespaces: " + namespaces + "}\n"
}

func editTeam(namespaces string, nodes ...*nodetest.Node) {
	for _, r := range nodes {
		r.T.Helper()
		testenv.Must(r.T, os.WriteFile(r.Config().NATSUsers, []byte(teamUsers(namespaces)), 0o600))
		testenv.Must(r.T, r.Tune(config.Tunables{LogLevel: "debug", PhiThreshold: 16}))
	}
}

func startTeamCluster(t *testing.T, namespaces string) (cfgs []config.Config, nodes []*nodetest.Node) {
	cfgs = nodetest.ClusterConfigs(t, 3)
	for _, cfg := range cfgs {
		r, _ := startWithUsers(t, cfg, teamUsers(namespaces))
		nodes = append(nodes, r)
	}
	nodetest.WaitLeader(nodes)
	return cfgs, nodes
}

// clientAt returns a client that cannot move to another node.
func clientAt(r *nodetest.Node, user string) *client.Client {
	nc, err := nats.Connect(r.Config().NATSListen, nats.UserInfo(user, "secret"), client.PrivateInbox,
		nats.NoReconnect(), nats.Timeout(testenv.Timeout))
	testenv.Must(r.T, err)
	r.T.Cleanup(nc.Close)
	c, err := client.New(nc, client.WithTimeout(nodetest.RequestTimeout))
	testenv.Must(r.T, err)
	r.T.Cleanup(func() { _ = c.Close() })
	return c
}

func expectTeamIn(t *testing.T, when, want string, nodes ...*nodetest.Node) {
	t.Helper()
	for _, r := range nodes {
		who := fmt.Sprintf("team at %s %s", r.Config().Name, when)
		expectNamespace(t, who, clientAt(r, "team"), want)
		if got := r.Do("GET /namespaces", "Authorization", basic("team:secret")); got.Text("current") != want {
			t.Errorf("GET /namespaces by %s returned %v, want the current namespace %s", who, got, want)
		}
	}
}

func namespaceWarnings(r *nodetest.Node, user string) string {
	c := clientAt(r, user)
	defer c.Close()
	st, err := c.Operator().Node(r.T.Context(), r.Config().Name)
	testenv.Must(r.T, err)
	return strings.Join(st.GetNamespaceWarnings(), "; ")
}

func TestAddedNamespaceKeepsDefaultOnEveryMember(t *testing.T) {
	t.Parallel()
	const wide = "[default, billing]"
	cfgs, nodes := startTeamCluster(t, "")
	follower := nodetest.Without(nodes, nodetest.WaitLeader(nodes))[0]
	editTeam("[billing]", follower) // the leader never has this file
	expectTeamIn(t, "as a new user", "billing", follower)
	testenv.Eventually(t, "the first record", func() bool { return follower.RecordedDefault("team") == "billing" })
	editTeam(wide, nodes...)
	expectTeamIn(t, "after the reload", "billing", nodes...)
	if got, want := namespaceWarnings(follower, "admin"), "default_namespace: billing"; !strings.Contains(got, want) {
		t.Errorf("the status for an admin has the warnings %q, want %q", got, want)
	}
	if got := namespaceWarnings(follower, "monitor"); got == "" || strings.Contains(got, "billing") || strings.Contains(got, "team") {
		t.Errorf("the status for a monitor has the warnings %q, want one without names", got)
	}
	var backups []string
	for _, query := range []string{"", "?format=11", "?format=12"} {
		file := filepath.Join(t.TempDir(), "snapshot"+query)
		response, err := follower.As("Authorization", basic("admin:secret")).Open(t.Context(), http.DefaultClient, "GET /snapshot"+query)
		testenv.Must(t, err)
		backup, err := io.ReadAll(response.Body)
		testenv.Must(t, errors.Join(err, response.Body.Close(), os.WriteFile(file, backup, 0o600)))
		backups = append(backups, file)
	}
	for _, r := range nodes {
		r.Stop()
	}

	cfgs[0].DataDir = t.TempDir()
	empty, _ := startWithUsers(t, cfgs[0], teamUsers(wide))
	empty.As("Authorization", basic("team:secret")).Once("POST /locks/x", "").
		Want(t, "an acquire at an empty member", http.StatusServiceUnavailable, coorddv1.CodeNotLeader)
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second) // longer than a node waits for a leader
	defer cancel()
	if got, err := clientAt(empty, "team").Namespace(ctx); !errors.Is(err, client.ErrNoLeader) {
		t.Errorf("Namespace at an empty member returned %q, %v, want ErrNoLeader", got, err)
	}
	empty.Stop()

	for _, file := range backups {
		restored, err := datadir.Restore(t.Context(), datadir.RestoreOptions{File: file, DataDir: filepath.Join(t.TempDir(), "data"),
			Name: "n1", Cluster: cfgs[0].Cluster})
		testenv.Must(t, err)
		cfg := nodetest.SingleConfig(t, "n1")
		cfg.DataDir = restored.DataDir
		r, _ := startWithUsers(t, cfg, teamUsers(wide))
		expectTeamIn(t, "after a restore of "+filepath.Base(file), "billing", r)
		if secret, _ := r.Service().Secret(); secret == nil {
			t.Errorf("Secret after a restore of %s returned nil, want a secret", filepath.Base(file))
		}
		r.Stop()
	}
}

func TestOnlyQuorumMovesDefault(t *testing.T) {
	t.Parallel()
	cfgs, nodes := startTeamCluster(t, "[a]")
	leader := nodetest.WaitLeader(nodes)
	testenv.Eventually(t, "the first record", func() bool { return leader.RecordedDefault("team") == "a" })
	editTeam("[a, b]", nodes...)
	editTeam("[b]}\n  - {user: marker, password: secret, namespaces: [m]", leader)
	testenv.Eventually(t, "a survey of the leader's file", func() bool { return leader.RecordedDefault("marker") == "m" })
	if got, want := namespaceWarnings(leader, "admin"), "has recorded a"; !strings.Contains(got, want) {
		t.Errorf("the member with another file has the warnings %q, want %q", got, want)
	}
	editTeam("[a, b]", leader)
	expectTeamIn(t, "after a mistake on the leader", "a", nodes...)

	nodes[2].Stop()
	editTeam("[a, b], default_namespace: b", nodes[:2]...)
	testenv.Eventually(t, "the record of the key", func() bool { return nodes[0].RecordedDefault("team") == "b" })
	if got := namespaceWarnings(nodes[0], "admin"); got != "" {
		t.Errorf("the member with the key has the warnings %q, want none", got)
	}
	editTeam("[a, b, c]", nodes[:2]...)
	nodes[2], _ = startWithUsers(t, cfgs[2], teamUsers("[a, b, c]"))
	expectTeamIn(t, "after a move that it missed", "b", nodes[2], nodes[0])
}

func TestDefaultIsKeptOnlyAfterUpgradeFinish(t *testing.T) {
	t.Parallel()
	cfg := nodetest.SingleConfig(t, "n1")
	testenv.CopyOldData(t, cfg.DataDir)
	r, _ := startWithUsers(t, cfg, teamUsers("[a]"))
	nodetest.WaitLeader([]*nodetest.Node{r})
	running := clientAt(r, "team")
	expectNamespace(t, "a client before the reload", running, "a")
	editTeam("[a, default]", r)
	expectNamespace(t, "the same client after the reload", running, "a")
	expectTeamIn(t, "before the finish", "default", r)
	if want := "the default namespace of a user has changed"; !strings.Contains(r.Log.String(), want) {
		t.Errorf("the reload logged no warning, want %q", want)
	}
	editTeam("[a, b], default_namespace: b", r)
	expectTeamIn(t, "with the key", "b", r)
	editTeam("[a]", r)
	r.Do("POST /upgrade/finish", "Authorization", basic("admin:secret")).Want(t, "the finish", http.StatusOK, "")
	r.Stop()
	r, _ = startWithUsers(t, cfg, teamUsers("[a, default]"))
	expectTeamIn(t, "after the finish and a restart", "a", r)
}

func TestThousandsOfDefaultsAreRecorded(t *testing.T) {
	t.Parallel()
	var users strings.Builder
	users.WriteString("users:\n")
	for i := range 2500 {
		fmt.Fprintf(&users, "  - {user: u%063d, password: secret, namespaces: [n%063[1]d]}\n", i)
	}
	r, _ := startWithUsers(t, nodetest.SingleConfig(t, "n1"), users.String())
	testenv.Eventually(t, "the last record", func() bool { return r.RecordedDefault(fmt.Sprintf("u%063d", 2499)) != "" })
}
