//go:build e2e

package e2e

import (
	"context"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/natstest"
	"github.com/coordd/coordd/pkg/client"
)

var flagNATSRelease = flag.String("nats.release", "", "nats-server release of TestOldestNATS; the default is the one in docs/deploy.md")

// TestOldestNATS runs three nodes on three servers of the oldest supported release, which have the
// sample configuration. The test downloads and builds that release.
func TestOldestNATS(t *testing.T) {
	server := testenv.Program{Package: "github.com/nats-io/nats-server/v2@v" + oldestNATSRelease(t)}.Build(t)
	compose := exec.Command(server, "-t", "-c", filepath.Join(testenv.Root(t), "deploy/compose/nats/nats-server.conf"))
	compose.Env = append(os.Environ(), "NATS_SERVER_NAME=nats-1")
	if out, err := compose.CombinedOutput(); err != nil {
		t.Errorf("checking the configuration of deploy/compose returned %v, want success: %s", err, out)
	}

	c := newClusterWith(t, testenv.Production(t), buildBinary(t), 3)
	c.useSampleNATS(server)
	c.start(c.Members...)
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
	defer cancel()
	var apps []*client.Client
	for _, nd := range c.Members {
		app, err := connectApp(ctx, c.Profile, nd.NATSURL)
		testenv.Must(t, err)
		defer app.Close()
		apps = append(apps, app)
	}
	held, err := apps[0].Lock(ctx, "held")
	testenv.Must(t, err)
	leader := c.waitLeader(nil)
	leader.Kill()
	c.waitLeader(leader)
	c.start(c.Members...)
	if err := held.Verify(ctx); err != nil {
		t.Fatalf("Verify after a leader change returned %v, want nil", err)
	}

	for i, nd := range c.Members {
		c.checkHandoverEvents(ctx, nd, apps[i], apps[(i+1)%len(apps)])
		c.wantHTTPLock(nd, "held", http.StatusLocked)
		c.wantHTTPLock(nd, "free-"+nd.Name, http.StatusOK)
	}
	testenv.Must(t, testenv.Poll("check cluster to pass", func() error {
		out, err := c.operate("check", "cluster")
		if err != nil {
			return fmt.Errorf("%w\n%s", err, out)
		}
		return nil
	}))
	for _, nd := range c.Members {
		if strings.Contains(nd.Output(), "Permissions Violation") {
			t.Errorf("%s logged a permissions violation, want none", nd.Name)
		}
	}
}

func oldestNATSRelease(t *testing.T) string {
	t.Helper()
	if *flagNATSRelease != "" {
		return *flagNATSRelease
	}
	page, err := os.ReadFile(filepath.Join(testenv.Root(t), "docs/deploy.md"))
	testenv.Must(t, err)
	match := regexp.MustCompile(`nats-server (\d+\.\d+\.\d+) or later`).FindSubmatch(page)
	if match == nil {
		t.Fatal(`docs/deploy.md names no release, want "nats-server X.Y.Z or later"`)
	}
	return string(match[1])
}

// useSampleNATS replaces each node's embedded server with a process that has the configuration in
// deploy/nats. The client and the operator get passwords, which the HTTP API can pass on.
func (c *cluster) useSampleNATS(server string) {
	t, p := c.t, c.Profile
	t.Helper()
	sample, err := os.ReadFile(filepath.Join(testenv.Root(t), "deploy/nats/nats-server.conf"))
	testenv.Must(t, err)
	users := regexp.MustCompile(`nkey: "(U[A-Z0-9]{55})"`).FindAllStringSubmatch(string(sample), -1)
	if len(users) != 3 {
		t.Fatalf("the sample has %d users, want 3", len(users))
	}
	pair, err := nkeys.CreateUser()
	testenv.Must(t, err)
	public, err := pair.PublicKey()
	testenv.Must(t, err)
	seed, err := pair.Seed()
	testenv.Must(t, err)
	dir := t.TempDir()
	seedFile := filepath.Join(dir, "node.nk")
	testenv.Must(t, os.WriteFile(seedFile, seed, 0o600))

	edits := []string{
		users[0][1], public,
		"coord.v1.a.", "coord.v1." + testenv.Namespace + ".",
		"routes: []", `routes: ["` + strings.ReplaceAll(c.Routes("nats-route://"), ",", `", "`) + `"]`,
	}
	for i, u := range []testenv.User{p.App, p.Operator} {
		edits = append(edits, users[i+1][0], fmt.Sprintf("user: %q, password: %q", u.Name, u.Password), users[i+1][1], u.Name)
	}
	for _, nd := range c.Members {
		text := strings.NewReplacer(append(edits, "0.0.0.0:4222", nd.NATS, "0.0.0.0:6222", nd.Route)...).Replace(string(sample))
		path := filepath.Join(dir, nd.Name+".conf")
		testenv.Must(t, os.WriteFile(path, []byte(text), 0o600))
		cert, key, err := p.Issue("nats-"+nd.Name, p.Host, "127.0.0.1")
		testenv.Must(t, err)
		cmd := exec.Command(server, "-c", path)
		cmd.Env = append(os.Environ(), "NATS_SERVER_NAME=nats-"+nd.Name, "NATS_TLS_CERT="+cert, "NATS_TLS_KEY="+key, "NATS_TLS_CA="+p.CA)
		process := testenv.Start(t, cmd)
		testenv.Eventually(t, "nats-server to be ready", func() bool {
			if !process.Running() {
				t.Fatalf("nats-server exited, want it to accept the sample: %s", process.Tail())
			}
			return strings.Contains(process.Output(), "Server is ready")
		})
		nd.UseExternalNATS(nd.NATSURL)
		nd.Unset("--nats-users", "--nats-advertise")
		nd.Configure("--nats-nkey", seedFile, "--nats-ca", p.CA)
	}
}

// checkHandoverEvents passes a lock to a waiter. It subscribes to the events at nd's server itself,
// because the Go client recovers from missing events.
func (c *cluster) checkHandoverEvents(ctx context.Context, nd *node, holder, waiter *client.Client) {
	t := c.t
	t.Helper()
	nc, err := natstest.Connect(c.Profile, c.Profile.App, nd.NATSURL)
	testenv.Must(t, err)
	defer nc.Close()
	grants, err := nc.SubscribeSync("coord.v1." + testenv.Namespace + ".evt.>")
	testenv.Must(t, err)
	transitions, err := nc.SubscribeSync("coord.v1." + testenv.Namespace + ".watch.>")
	testenv.Must(t, err)
	testenv.Must(t, nc.Flush())

	first, err := holder.Lock(ctx, nd.Name)
	testenv.Must(t, err)
	acquired := make(chan error, 1)
	go func() {
		_, err := waiter.Lock(ctx, nd.Name)
		acquired <- err
	}()
	testenv.Eventually(t, "a waiter", func() bool {
		info, err := holder.LockInfo(ctx, nd.Name)
		return err == nil && info.Waiting == 1
	})
	testenv.Must(t, first.Unlock(ctx))
	testenv.Must(t, <-acquired)
	for _, sub := range []*nats.Subscription{grants, transitions} {
		if _, err := sub.NextMsgWithContext(ctx); err != nil {
			t.Fatalf("waiting on %s at the server of %s returned %v, want an event", sub.Subject, nd.Name, err)
		}
	}
}

func (c *cluster) wantHTTPLock(nd *node, name string, want int) {
	c.t.Helper()
	caller := c.Profile.HTTPClient(c.Profile.App)
	caller.Timeout = testenv.Timeout
	defer caller.CloseIdleConnections()
	resp, err := caller.Post(nd.HTTPURL+"/api/v1/locks/"+name, "", nil)
	testenv.Must(c.t, err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	testenv.Must(c.t, err)
	if resp.StatusCode != want {
		c.t.Errorf("acquiring %s over HTTP at %s returned %d %s, want %d", name, nd.Name, resp.StatusCode, body, want)
	}
}
