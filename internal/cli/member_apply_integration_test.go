//go:build integration

package cli

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/clitest"
	"github.com/coordd/coordd/pkg/client"
)

// applyCluster is a set of nodes, of which the first few bootstrap a cluster.
type applyCluster struct {
	t     *testing.T
	nodes testenv.Members
}

func newApplyCluster(t *testing.T, initial, total int) *applyCluster {
	c := &applyCluster{t: t}
	for i := range total {
		n := testenv.NewNode(t, fmt.Sprintf("n%d", i+1))
		m, err := testenv.NewMember("coordd", testenv.Plain(), n, filepath.Join(t.TempDir(), "log"))
		check(t, err)
		m.Flags = []string{"--election-timeout-min", "1s"} // shorter timeouts cause elections on a busy machine
		c.nodes = append(c.nodes, m)
	}
	(&testenv.Cluster{Members: c.nodes}).EndWith(t)
	first := c.nodes[:initial]
	first.Configure("--peers", first.Peers())
	check(t, first.Start())
	return c
}

func (c *applyCluster) join(i int) {
	c.nodes[i].JoinAt(c.nodes[0].Peer)
	check(c.t, c.nodes[i].Launch())
}

// env connects commands to the first node only, with a timeout that allows prompt retries.
func (c *applyCluster) env() []string {
	return append(clitest.ClientEnv(c.nodes[0].NATSURL), "COORDD_TIMEOUT=20s")
}

// file writes a list of the given nodes. roles has one entry for each of the first nodes.
func (c *applyCluster) file(nodes testenv.Members, roles ...string) string {
	text := "members:\n"
	for i, n := range nodes {
		text += fmt.Sprintf("- name: %s\n  address: %s\n", n.Name, n.Peer)
		if i < len(roles) {
			text += "  role: " + roles[i] + "\n"
		}
	}
	path := filepath.Join(c.t.TempDir(), "members.yaml")
	check(c.t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

// apply runs the command, and checks its exit code and that its output has the texts in order.
func (c *applyCluster) apply(args []string, code int, texts ...string) {
	c.t.Helper()
	out, errOut, got := clitest.Coordd(c.t, c.env(), append([]string{"member", "apply"}, args...)...)
	c.t.Logf("%s%s", out, errOut)
	rest, found := out+errOut, true
	for i := 0; found && i < len(texts); i++ {
		_, rest, found = strings.Cut(rest, texts[i])
	}
	if got != code || !found {
		c.t.Fatalf("got exit code %d, want %d and %q", got, code, texts)
	}
}

// startApply runs the command in the background until its output contains text.
func (c *applyCluster) startApply(file, text string) *testenv.Process {
	c.t.Helper()
	cmd := exec.Command("coordd", "member", "apply", file)
	cmd.Env = c.env()
	p := testenv.Start(c.t, cmd)
	testenv.Eventually(c.t, text, func() bool { return !p.Running() || strings.Contains(p.Output(), text) })
	if !strings.Contains(p.Output(), text) {
		c.t.Fatalf("the output lacks %q:\n%s", text, p.Output())
	}
	return p
}

func (c *applyCluster) connect(first int) *client.Client {
	urls := slices.Concat(c.nodes[first:], c.nodes[:first]).NATSURLs()
	cl, err := client.Connect(c.t.Context(), urls, client.WithTimeout(testenv.Timeout/4), client.WithTTL(testenv.Timeout),
		client.WithNATSOptions(nats.DontRandomize()))
	check(c.t, err)
	c.t.Cleanup(func() { closeWithTimeout(cl) })
	return cl
}

func (c *applyCluster) expectMembers(cl *client.Client, want string) {
	c.t.Helper()
	list, err := cl.Operator().Members(c.t.Context())
	check(c.t, err)
	var got []string
	for _, m := range list.GetMembers() {
		got = append(got, m.GetName()+":"+m.GetRole())
	}
	if strings.Join(got, " ") != want {
		c.t.Fatalf("got members %q, want %q", got, want)
	}
}

// startLoad makes one client per initial node contend for a lock. Any failed request or decreasing
// fencing token fails the test. progress waits until every client has acquired the lock again.
func (c *applyCluster) startLoad() (progress, stop func()) {
	var stopped atomic.Bool
	var fence atomic.Uint64
	var cycles [3]atomic.Int64
	var running sync.WaitGroup
	ctx, cancel := context.WithCancel(context.Background())
	for i := range cycles {
		cl := c.connect(i)
		running.Go(func() {
			tick := time.NewTicker(5 * time.Millisecond) // bounds the CPU that the load takes
			defer tick.Stop()
			for ; !stopped.Load(); <-tick.C {
				l, err := cl.Lock(ctx, "load")
				if err == nil {
					if before := fence.Swap(uint64(l.Fence())); before >= uint64(l.Fence()) {
						c.t.Errorf("fence %d follows %d", l.Fence(), before)
					}
					err = l.Unlock(ctx)
				}
				if err != nil {
					c.t.Errorf("request of client %d failed: %v", i, err)
					return
				}
				cycles[i].Add(1)
			}
		})
	}
	stop = sync.OnceFunc(func() {
		stopped.Store(true)
		defer time.AfterFunc(testenv.Timeout/4, cancel).Stop()
		running.Wait()
		cancel()
		c.t.Logf("%d lock cycles", cycles[0].Load()+cycles[1].Load()+cycles[2].Load())
	})
	c.t.Cleanup(stop)
	return func() {
		for i := range cycles {
			before := cycles[i].Load()
			testenv.Eventually(c.t, "the load to make progress", func() bool { return cycles[i].Load() > before || c.t.Failed() })
		}
	}, stop
}

// TestMemberApplyGrowsAndShrinksUnderLoad goes from three members to five and back, and interrupts
// the command twice. The last list drops the leader, and the only node in the command's --nats-url.
func TestMemberApplyGrowsAndShrinksUnderLoad(t *testing.T) {
	t.Parallel()
	c := newApplyCluster(t, 3, 5)
	observer := c.connect(2)
	progress, stop := c.startLoad()
	progress()

	five := c.file(c.nodes)
	p := c.startApply(five, "waiting: n4 is not running")
	check(t, p.Signal(syscall.SIGINT))
	if code := clitest.ExitCode(t, p); code != 128+int(syscall.SIGINT) {
		t.Errorf("got exit code %d after SIGINT:\n%s", code, p.Output())
	}
	c.expectMembers(observer, "n1:voter n2:voter n3:voter n4:learner n5:learner")
	c.join(3)
	c.join(4)
	c.apply([]string{five}, 0, "1. promote n4", "2. promote n5", "done: promote n4", "done: promote n5", "The members match")
	c.expectMembers(observer, "n1:voter n2:voter n3:voter n4:voter n5:voter")
	progress()

	// With these roles, the leader is certain to be one of the two members that leave.
	standbys := c.file(c.nodes, "voter", "voter", "standby", "standby", "standby")
	c.startApply(standbys, "done: ").Kill()
	c.apply([]string{standbys}, 0, "members match the list")
	c.expectMembers(observer, "n1:voter n2:voter n3:standby n4:standby n5:standby")

	three := c.file(c.nodes[2:])
	c.apply([]string{three}, 0, ". transfer leadership to n", "done: remove n1", "The members match")
	c.expectMembers(observer, "n3:voter n4:voter n5:voter")
	progress()
	for _, n := range c.nodes[:2] {
		check(t, n.Process().Stop())
	}
	progress()
	stop()
	c.nodes = c.nodes[2:]
	c.apply([]string{three}, 0, "No changes")
}

func TestMemberApplyStopsAtUnsafeSteps(t *testing.T) {
	t.Parallel()
	c := newApplyCluster(t, 3, 5)
	observer := c.connect(0)
	c.apply([]string{c.file(c.nodes[:3], "voter", "voter", "standby")}, 0, "done: make n3 a standby")

	// A node that never starts stays a learner.
	four := c.file(c.nodes[:4], "voter", "voter", "standby")
	p := c.startApply(four, "waiting: n4 is not running")
	c.apply([]string{four, "--wait", "1ms"}, 1, "timed out after 1ms: n4 is not running", "run the command again")

	// A member that joins during the run is not removed, because the plan did not show that.
	_, err := observer.Operator().AddMember(t.Context(), &coorddv1.MemberAddRequest{Name: "n5", Address: c.nodes[4].Peer, Learner: true})
	check(t, err)
	if code := clitest.ExitCode(t, p); code != 1 || !strings.Contains(p.Output(), "member n5 joined after the plan was printed") {
		t.Errorf("got exit code %d:\n%s", code, p.Output())
	}

	// The rejection precedes even the safe steps of the plan.
	c.nodes[1].Kill()
	c.apply([]string{c.file(c.nodes[:2])}, 1, "would lose the quorum", "start or replace n2 first")
	c.expectMembers(observer, "n1:voter n2:voter n3:standby n4:learner n5:learner")
}
