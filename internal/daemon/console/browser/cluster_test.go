package browser

import (
	"maps"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/natstest"
	"github.com/coordd/coordd/pkg/client"
)

type node = *testenv.Member

// cluster is a set of real nodes, and the users of their profile.
type cluster struct {
	*testenv.Cluster
	t    *testing.T
	apps map[string]testenv.User // the ordinary user of each namespace
}

// startCluster starts three nodes in the default profile.
func startCluster(t *testing.T) *cluster {
	t.Helper()
	return startNodes(t, testenv.DefaultProfile(t), 3)
}

func startNodes(t *testing.T, p *testenv.Profile, size int, flags ...string) *cluster {
	t.Helper()
	return &cluster{
		Cluster: testenv.StartCluster(t, testenv.Binary(t), p, size, flags...),
		t:       t,
		apps:    map[string]testenv.User{testenv.Namespace: p.App},
	}
}

// runSites runs each test on one cluster, in a namespace that has the test's name and its own
// ordinary user. more lists the further namespaces of a test's user.
func runSites(t *testing.T, tests map[string]func(*site), more map[string][]string) {
	p := testenv.DefaultProfile(t)
	apps := map[string]testenv.User{}
	for name := range tests {
		namespaces := append([]string{name}, more[name]...)
		user := p.AddApp(t, namespaces...)
		for _, ns := range namespaces {
			apps[ns] = user
		}
	}
	c := startNodes(t, p, 3)
	maps.Copy(c.apps, apps)
	for name, test := range tests {
		t.Run(name, func(t *testing.T) { test(&site{t, c, name}) })
	}
}

// runSitesSeparately is runSites with a cluster for each test. Without users, the warnings of one
// test's namespace would appear in the other tests.
func runSitesSeparately(t *testing.T, tests map[string]func(*site), more map[string][]string) {
	for name, test := range tests {
		t.Run(name, func(t *testing.T) { runSites(t, map[string]func(*site){name: test}, more) })
	}
}

// startWithUsers starts a single node that has the given users in every profile.
func startWithUsers(t *testing.T, p *testenv.Profile, users string, flags ...string) *cluster {
	t.Helper()
	return startNodes(t, p, 1, append(flags, "--nats-users", secretFile(t, users))...)
}

// startWithLogins starts a single node that has users and a token.
func startWithLogins(t *testing.T, p *testenv.Profile) *cluster {
	t.Helper()
	return startWithUsers(t, p, `users:
- {user: worker, password: wörk, namespaces: [default]}
- {user: chief, password: boss, namespaces: [default], admin: true, status: true}
- {user: elsewhere, password: else, namespaces: [other]}
`, "--console-token-file", secretFile(t, "token-of-those-who-read\n"))
}

func secretFile(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "secret")
	testenv.Must(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

// client returns a client of the ordinary user of the default namespace.
func (c *cluster) client(opts ...client.Option) *client.Client {
	c.t.Helper()
	return c.connect(c.t, c.NATSURLs(), c.Profile.App, opts...)
}

// operator returns a client that has status and admin rights.
func (c *cluster) operator(opts ...client.Option) *client.Client {
	c.t.Helper()
	return c.connect(c.t, c.NATSURLs(), c.Profile.Operator, opts...)
}

// clientAs returns a client of a user that was passed to startWithUsers.
func (c *cluster) clientAs(name, password string, opts ...client.Option) *client.Client {
	c.t.Helper()
	address, err := url.Parse(c.Members[0].NATSURL)
	testenv.Must(c.t, err)
	address.User = url.UserPassword(name, password)
	return c.connect(c.t, address.String(), testenv.User{}, opts...)
}

// connect returns a client that is closed when t ends.
func (c *cluster) connect(t *testing.T, urls string, u testenv.User, opts ...client.Option) *client.Client {
	t.Helper()
	cl, err := client.Connect(t.Context(), urls, append(opts, client.WithNATSOptions(natstest.Options(c.Profile, u)...))...)
	testenv.Must(t, err)
	t.Cleanup(func() { _ = cl.Close() }) // the cluster may have stopped
	return cl
}

// fail kills or pauses nodes until resume is called.
func (c *cluster) fail(sig syscall.Signal, nodes ...node) {
	c.t.Helper()
	for _, n := range nodes {
		p := n.Process()
		testenv.Must(c.t, p.Signal(sig))
		if sig == syscall.SIGKILL {
			<-p.Done()
		} else {
			// A client that closes during a pause would wait for its timeout.
			c.t.Cleanup(func() { c.resume(n) })
		}
	}
}

// resume continues paused nodes, and restarts killed ones.
func (c *cluster) resume(nodes ...node) {
	c.t.Helper()
	for _, n := range nodes {
		testenv.Must(c.t, n.Launch())
		testenv.Must(c.t, n.Resume())
	}
}

// leaderFirst returns the nodes, starting with the leader.
func (c *cluster) leaderFirst() []node {
	c.t.Helper()
	i := slices.Index(c.Members, natstest.WaitLeader(c.t, c.Members))
	return slices.Concat(c.Members[i:], c.Members[:i])
}
