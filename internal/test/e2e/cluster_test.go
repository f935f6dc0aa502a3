//go:build e2e || disk || net || load || compose

package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/ports"
	"github.com/coordd/coordd/internal/test/mutation"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/natstest"
)

// asShipped describes a build of coordd from the module at dir, with release settings.
func asShipped(dir string, flags ...string) testenv.Program {
	return testenv.Program{
		Package: testenv.Coordd,
		Dir:     dir,
		Flags:   append([]string{"-trimpath"}, flags...),
		Env:     []string{"CGO_ENABLED=0"},
	}
}

// buildBinary returns coordd, built from the working tree with extra build flags. If the
// environment names a mutant, the binary contains it, and the suite is expected to fail.
func buildBinary(t *testing.T, flags ...string) string {
	t.Helper()
	if mutation.Selected() != "" {
		overlay, err := mutation.Overlay(testenv.Root(t), t.TempDir())
		testenv.Must(t, err)
		flags = append(flags, "-overlay="+overlay)
	}
	return asShipped(testenv.Root(t), flags...).Build(t)
}

// freePorts returns n unused loopback ports.
func freePorts(t *testing.T, n int) []int {
	t.Helper()
	free, err := ports.Free(n)
	if err != nil {
		t.Fatal(err)
	}
	return free
}

// node is a member of the harness.
type node = testenv.Member

// endpoint returns a node that the test queries but does not start.
func endpoint(p *testenv.Profile, addr string) *node {
	return &node{Node: testenv.Node{HTTP: addr}, Profile: p, HTTPURL: p.HTTPURL(addr)}
}

// cluster is a cluster of the harness, with the test that it fails and the operator's commands.
type cluster struct {
	*testenv.Cluster
	t   *testing.T
	bin string // runs the operator's commands and new nodes
}

// clusterOf returns a cluster of the given nodes, and does not end them with the test.
func clusterOf(t *testing.T, p *testenv.Profile, bin string, nodes ...*node) *cluster {
	return &cluster{Cluster: &testenv.Cluster{Profile: p, Members: nodes}, t: t, bin: bin}
}

// newCluster configures n nodes in the default profile, on loopback, with temporary directories.
func newCluster(t *testing.T, bin string, n int) *cluster {
	t.Helper()
	return newClusterWith(t, testenv.DefaultProfile(t), bin, n)
}

// newClusterWith is like newCluster but uses the given profile.
func newClusterWith(t *testing.T, p *testenv.Profile, bin string, n int) *cluster {
	t.Helper()
	return layOut(t, p, bin, t.TempDir(), testenv.Loopback(t.TempDir(), freePorts(t, testenv.PortsPerNode*n)))
}

// clusterIn configures one node for each data directory.
func clusterIn(t *testing.T, p *testenv.Profile, bin string, dataDirs ...string) *cluster {
	t.Helper()
	nodes := testenv.Loopback("", freePorts(t, testenv.PortsPerNode*len(dataDirs)))
	for i, dir := range dataDirs {
		nodes[i].DataDir = dir
	}
	return layOut(t, p, bin, t.TempDir(), nodes)
}

// layOut configures a cluster of the given nodes, with their logs in the directory logs.
func layOut(t *testing.T, p *testenv.Profile, bin, logs string, nodes []testenv.Node) *cluster {
	t.Helper()
	c := clusterOf(t, p, bin)
	for _, n := range nodes {
		c.add(p, n, logs).Configure("--log-level", "info")
	}
	c.link()
	c.EndWith(t)
	return c
}

// add configures a further node.
func (c *cluster) add(p *testenv.Profile, n testenv.Node, logs string) *node {
	c.t.Helper()
	nd, err := testenv.NewMember(c.bin, p, n, filepath.Join(logs, n.Name+".log"))
	testenv.Must(c.t, err)
	if !p.Secure() {
		nd.Set("--cluster", plainClusterName)
	}
	c.Members = append(c.Members, nd)
	return nd
}

// link makes the nodes bootstrap one cluster, with static NATS routes.
func (c *cluster) link() { c.Configure("--peers", c.Peers(), "--nats-routes", c.Routes("nats://")) }

// use selects the binary for the operator's commands and for each node's next start.
func (c *cluster) use(bin string) {
	c.bin = bin
	for _, nd := range c.Members {
		nd.Binary = bin
	}
}

// start starts the nodes and waits until each is ready.
func (c *cluster) start(nodes ...*node) {
	c.t.Helper()
	testenv.Must(c.t, testenv.Members(nodes).Start())
}

func (c *cluster) waitReady(nodes ...*node) {
	c.t.Helper()
	testenv.Must(c.t, testenv.Members(nodes).WaitReady())
}

// leader returns the node whose status reports it as leader, or nil.
func (c *cluster) leader() *node { return natstest.Leader(c.Members) }

// waitLeader waits for a leader other than not.
func (c *cluster) waitLeader(not *node) (leader *node) {
	c.t.Helper()
	testenv.Eventually(c.t, "a leader", func() bool { leader = c.leader(); return leader != nil && leader != not })
	return leader
}

// coordd runs a command as the operator; see coorddAs.
func (c *cluster) coordd(args ...string) ([]byte, error) {
	return c.coorddAs(c.Profile.Operator, args...)
}

// coorddAs runs a command as u and returns its stdout. On failure, the error wraps an
// exec.ExitError and includes stderr.
func (c *cluster) coorddAs(u testenv.User, args ...string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(c.t.Context(), testenv.Timeout)
	defer cancel()
	out, err := withLogin(exec.CommandContext(ctx, c.bin, args...), c.Profile, u).Output()
	if exit := (*exec.ExitError)(nil); errors.As(err, &exit) {
		err = fmt.Errorf("coordd %q: %w: %s", args, err, exit.Stderr)
	}
	return out, err
}

// operate runs a coordd command against the cluster.
func (c *cluster) operate(args ...string) ([]byte, error) {
	return c.coordd(append(args, "--nats-url", c.NATSURLs(), "--timeout", "60s")...)
}

// lead transfers leadership to a node. It retries because a transfer may time out on a busy host.
func (c *cluster) lead(nd *node) (tries int) {
	c.t.Helper()
	testenv.Eventually(c.t, nd.Name+" to lead", func() bool {
		tries++
		_, err := c.operate("leader", "transfer", nd.Name)
		return err == nil
	})
	return tries
}

// must fails the test if a command failed.
func (c *cluster) must(out []byte, err error) []byte {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
	return out
}

// request sends a JSON request over a bare NATS connection, retrying until it succeeds.
func (c *cluster) request(subject, body string, into any) {
	c.t.Helper()
	nc, err := connectOperator(c.Profile, c.NATSURLs())
	if err != nil {
		c.t.Fatal(err)
	}
	defer nc.Close()
	testenv.Eventually(c.t, "a response on "+subject, func() bool {
		msg, err := nc.Request(subject, []byte(body), time.Second)
		return err == nil && msg.Header.Get("Nats-Service-Error-Code") == "" && json.Unmarshal(msg.Data, into) == nil
	})
}

// nodeStatus is the status that a node reports.
type nodeStatus struct {
	ID           string `json:"id"`
	Role         string `json:"role"`
	Term         uint64 `json:"term,string"`
	AppliedIndex uint64 `json:"applied_index,string"`
	Cluster      struct {
		ID string `json:"id"`
	} `json:"cluster"`
	Upgrade upgradeStatus `json:"upgrade"`
	Replica struct {
		Result string `json:"result"`
		Index  uint64 `json:"index,string"`
	} `json:"replica"`
}

// upgradeStatus is zero if the node reports none.
type upgradeStatus struct {
	Finished        bool   `json:"finished"`
	RollbackRelease string `json:"rollback_release"`
}

// queryStatus returns a node's own status.
func queryStatus(nd *node) (st nodeStatus, err error) {
	err = natstest.Status(nd, &st)
	return st, err
}

// residentMiB returns the node's resident memory.
func residentMiB(nd *node) int { return int(nd.Metric("process_resident_memory_bytes")) >> 20 }

// logLoss matches the warnings of a node that has lost acknowledged entries, whether the node or a
// peer detected the loss. The last two alternatives are the wording of releases 0.1.0 and 0.2.0.
var logLoss = regexp.MustCompile("log is missing previously acknowledged entries|" +
	"log is missing entries that it once acknowledged|" +
	"once acknowledged: recovering|has seen more of this log")

// system runs an external program.
func system(name string, args ...string) error {
	if out, err := exec.Command(name, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s %q: %w\n%s", name, args, err, out)
	}
	return nil
}

// pause sleeps for d or until ctx is done. Use it for the duration of a fault, never to wait for a
// condition.
func pause(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}
