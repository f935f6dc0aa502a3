//go:build e2e || disk || net || load || compose

package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/ports"
	"github.com/coordd/coordd/internal/test/mutation"
	"github.com/coordd/coordd/internal/test/testenv"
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

// node is one `coordd serve` process and the settings needed to restart it.
type node struct {
	name     string
	profile  *testenv.Profile
	wrap     []string // optional wrapper command
	args     []string
	env      []string // added to the test's environment
	dataDir  string
	logPath  string
	natsURL  string
	httpAddr string // listen address

	mayDiverge bool // the test makes this node's state differ

	proc atomic.Pointer[testenv.Process] // latest process; nil before the first start
}

// cluster is a set of nodes under test.
type cluster struct {
	t       *testing.T
	bin     string
	profile *testenv.Profile
	nodes   []*node
}

// newCluster configures n nodes in the default profile, on loopback, with temporary directories.
func newCluster(t *testing.T, bin string, n int) *cluster {
	t.Helper()
	return newClusterWith(t, testenv.DefaultProfile(t), bin, n)
}

// newClusterWith is like newCluster but uses the given profile.
func newClusterWith(t *testing.T, p *testenv.Profile, bin string, n int) *cluster {
	t.Helper()
	return clusterIn(t, p, bin, below(t.TempDir(), n)...)
}

// below returns a subdirectory of dir for each of n nodes.
func below(dir string, n int) (dirs []string) {
	for i := range n {
		dirs = append(dirs, filepath.Join(dir, fmt.Sprintf("n%d", i+1)))
	}
	return dirs
}

// clusterIn configures one node for each data directory.
func clusterIn(t *testing.T, p *testenv.Profile, bin string, dataDirs ...string) *cluster {
	t.Helper()
	return layOut(t, p, bin, dataDirs, t.TempDir(), freePorts(t, portsOfNode*len(dataDirs)))
}

// portsOfNode is the number of ports per node.
const portsOfNode = 4

// layOut is like clusterIn but uses the given log directory and ports.
func layOut(t *testing.T, p *testenv.Profile, bin string, dataDirs []string, logs string, ports []int) *cluster {
	t.Helper()
	listen := func(i int) string { return fmt.Sprintf("127.0.0.1:%d", ports[i]) }
	var peers, routes []string
	for i := range dataDirs {
		peers = append(peers, fmt.Sprintf("n%d=%s", i+1, p.Address(listen(4*i))))
		routes = append(routes, "nats://"+p.Address(listen(4*i+1)))
	}
	c := &cluster{t: t, bin: bin, profile: p}
	for i, dir := range dataDirs {
		n := testenv.Node{Name: fmt.Sprintf("n%d", i+1), DataDir: dir, Peer: listen(4 * i), NATS: listen(4*i + 2), HTTP: listen(4*i + 3)}
		nd := &node{
			name: n.Name, profile: p, dataDir: dir, logPath: filepath.Join(logs, n.Name+".log"),
			natsURL: p.NATSURL(n.NATS), httpAddr: n.HTTP,
		}
		flags, err := profileFlags(p, n)
		testenv.Must(t, err)
		nd.args = append([]string{"serve", "--name", n.Name, "--data-dir", dir,
			"--peer-listen", n.Peer, "--peers", strings.Join(peers, ","),
			"--nats-listen", n.NATS, "--nats-cluster-listen", listen(4*i + 1),
			"--nats-routes", strings.Join(routes, ","), "--http-listen", n.HTTP, "--log-level", "info"}, flags...)
		c.nodes = append(c.nodes, nd)
	}
	c.endWithTest()
	return c
}

// divergence begins the warnings of a member whose state differs from another member's.
const divergence = "this node's state differs from"

// endWithTest kills the nodes when the test ends and prints the tail of their logs if it failed. An
// unexpected divergence fails the test.
func (c *cluster) endWithTest() {
	all := c.nodes
	c.t.Cleanup(func() {
		expected := slices.ContainsFunc(all, func(nd *node) bool { return nd.mayDiverge })
		for _, nd := range all {
			nd.kill()
			b, err := os.ReadFile(nd.logPath)
			if !expected && strings.Contains(string(b), divergence) {
				c.t.Errorf("%s logged %q, want equal states", nd.name, divergence)
			}
			if err == nil && c.t.Failed() {
				lines := strings.Split(strings.TrimRight(string(b), "\n"), "\n")
				c.t.Logf("log of %s, last lines:\n%s", nd.name, strings.Join(lines[max(0, len(lines)-40):], "\n"))
			}
		}
	})
}

// configure adds flags to all nodes.
func (c *cluster) configure(flags ...string) {
	for _, nd := range c.nodes {
		nd.args = append(nd.args, flags...)
	}
}

func (c *cluster) urls() string {
	var u []string
	for _, nd := range c.nodes {
		u = append(u, nd.natsURL)
	}
	return strings.Join(u, ",")
}

// start starts the nodes and waits until each is ready.
func (c *cluster) start(nodes ...*node) {
	c.t.Helper()
	for _, nd := range nodes {
		if err := nd.start(c.bin); err != nil {
			c.t.Fatal(err)
		}
	}
	c.waitReady(nodes...)
}

func (c *cluster) waitReady(nodes ...*node) {
	c.t.Helper()
	for _, nd := range nodes {
		if err := testenv.WaitReady(nd.httpAddr, nd.proc.Load()); err != nil {
			c.t.Fatal(err)
		}
	}
}

// others returns all nodes except the given one.
func (c *cluster) others(than *node) []*node {
	return slices.DeleteFunc(slices.Clone(c.nodes), func(nd *node) bool { return nd == than })
}

// leader returns the node whose status reports it as leader, or nil.
func (c *cluster) leader() *node {
	for _, nd := range c.nodes {
		if st, err := nd.status(); err == nil && st.Role == "leader" {
			return nd
		}
	}
	return nil
}

// waitLeader waits for a leader other than not.
func (c *cluster) waitLeader(not *node) (leader *node) {
	c.t.Helper()
	testenv.Eventually(c.t, "a leader", func() bool { leader = c.leader(); return leader != nil && leader != not })
	return leader
}

// coordd runs a command as the operator; see coorddAs.
func (c *cluster) coordd(args ...string) ([]byte, error) {
	return c.coorddAs(c.profile.Operator, args...)
}

// coorddAs runs a command as u and returns its stdout. On failure, the error wraps an
// exec.ExitError and includes stderr.
func (c *cluster) coorddAs(u testenv.User, args ...string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(c.t.Context(), testenv.Timeout)
	defer cancel()
	out, err := withLogin(exec.CommandContext(ctx, c.bin, args...), c.profile, u).Output()
	if exit := (*exec.ExitError)(nil); errors.As(err, &exit) {
		err = fmt.Errorf("coordd %q: %w: %s", args, err, exit.Stderr)
	}
	return out, err
}

// operate runs a coordd command against the cluster.
func (c *cluster) operate(args ...string) ([]byte, error) {
	return c.coordd(append(args, "--nats-url", c.urls(), "--timeout", "60s")...)
}

// lead transfers leadership to a node. It retries because a transfer may time out on a busy host.
func (c *cluster) lead(nd *node) (tries int) {
	c.t.Helper()
	testenv.Eventually(c.t, nd.name+" to lead", func() bool {
		tries++
		_, err := c.operate("leader", "transfer", nd.name)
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
	nc, err := connectOperator(c.profile, c.urls())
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

// status queries a node through its own NATS server.
func (nd *node) status() (st nodeStatus, err error) {
	const limit = 500 * time.Millisecond
	nc, err := connectOperator(nd.profile, nd.natsURL, nats.NoReconnect(), nats.Timeout(limit))
	if err != nil {
		return st, err
	}
	defer nc.Close()
	msg, err := nc.Request("coord.node.v1."+nd.name+".status", []byte("{}"), limit)
	if err != nil {
		return st, err
	}
	return st, json.Unmarshal(msg.Data, &st)
}

func (nd *node) start(bin string) error {
	line := slices.Concat(nd.wrap, []string{bin}, nd.args)
	cmd := exec.Command(line[0], line[1:]...)
	cmd.Env = append(os.Environ(), nd.env...)
	p, err := testenv.Launch(cmd, nd.logPath)
	if err != nil {
		return err
	}
	nd.proc.Store(p)
	return nil
}

// restart starts a stopped node and waits until it is ready.
func (nd *node) restart(bin string) error {
	if err := nd.start(bin); err != nil {
		return err
	}
	return testenv.WaitReady(nd.httpAddr, nd.proc.Load())
}

// pid returns the process ID while the process runs, 0 otherwise.
func (nd *node) pid() int {
	if p := nd.proc.Load(); p != nil && p.Running() {
		return p.PID()
	}
	return 0
}

// exitCode returns the exit code of the latest process; see [testenv.Process.ExitCode].
func (nd *node) exitCode() int { return nd.proc.Load().ExitCode() }

// kill sends SIGKILL and waits for the process to exit.
func (nd *node) kill() {
	if p := nd.proc.Load(); p != nil {
		p.Kill()
	}
}

// signal sends a signal, such as SIGSTOP or SIGCONT, to the process.
func (nd *node) signal(s syscall.Signal) error { return nd.proc.Load().Signal(s) }

// terminate sends SIGTERM. The test fails unless the node was running and exits with code 0.
func (nd *node) terminate(t *testing.T) {
	t.Helper()
	p := nd.proc.Load()
	if !p.Running() {
		t.Errorf("stop %s: the process has already exited: %v", nd.name, p.Cmd.ProcessState)
		return
	}
	if err := p.Stop(); err != nil {
		t.Errorf("stop %s: %v", nd.name, err)
	}
	if p.Running() {
		t.FailNow()
	}
}

// get sends a GET request to the node; see [testenv.Get].
func (nd *node) get(path string) (code int, body string) {
	return testenv.Get("http://" + nd.httpAddr + path)
}

// metric returns the value of one of the node's metrics, or 0 if it is missing.
func (nd *node) metric(name string) (v float64) {
	_, text := nd.get("/metrics")
	for line := range strings.Lines(text) {
		if rest, ok := strings.CutPrefix(line, name+" "); ok {
			_, _ = fmt.Sscan(rest, &v) // the alert tests validate the format
		}
	}
	return v
}

// resident returns the node's resident memory in MiB.
func (nd *node) resident() int { return int(nd.metric("process_resident_memory_bytes")) >> 20 }

// logLoss matches the warnings of a node that has lost acknowledged entries, whether the node or a
// peer detected the loss. The last two alternatives are the wording of releases 0.1.0 and 0.2.0.
var logLoss = regexp.MustCompile("log is missing previously acknowledged entries|" +
	"log is missing entries that it once acknowledged|" +
	"once acknowledged: recovering|has seen more of this log")

// logOutput returns the node's output since its last start.
func (nd *node) logOutput() string {
	if p := nd.proc.Load(); p != nil {
		return p.Output()
	}
	return ""
}

// flag returns the value of a flag on the node's command line.
func (nd *node) flag(name string) string { return nd.args[slices.Index(nd.args, name)+1] }

// without removes flags and their values from the node's command line.
func (nd *node) without(flags ...string) {
	for _, flag := range flags {
		if i := slices.Index(nd.args, flag); i >= 0 {
			nd.args = slices.Delete(slices.Clone(nd.args), i, i+2)
		}
	}
}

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
