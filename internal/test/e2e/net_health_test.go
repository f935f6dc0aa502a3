//go:build net

package e2e

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/natstest"
	"github.com/coordd/coordd/pkg/client"
)

// memberFault is a fault of one member.
type memberFault struct {
	name string
	// problems has the codes that may describe the fault.
	problems []string
	// inject returns the name of the faulty member.
	inject func(g *grayCluster, victim *node) string
}

// onVoter adapts a fault of the victim itself.
func onVoter(inject func(g *grayCluster, victim *node)) func(*grayCluster, *node) string {
	return func(g *grayCluster, victim *node) string {
		inject(g, victim)
		return victim.Name
	}
}

var memberFaults = []memberFault{
	{"down", []string{"unreachable"}, onVoter((*grayCluster).crash)},
	{"frozen", []string{"unreachable"}, onVoter((*grayCluster).freeze)},
	{"full disk", []string{"disk_full"}, onVoter((*grayCluster).fill)},
	{"stalled disk", []string{"disk_stalled"}, onVoter(func(g *grayCluster, victim *node) {
		g.t.Cleanup(g.disks.begin(victim.PID(), time.Hour))
	})},
	{"no NATS routes", []string{"no_nats"}, onVoter(func(g *grayCluster, victim *node) {
		g.cutEach(g.Others(victim), func(to string) []cut { return both(victim.Name, to, portRoutes) })
	})},
	{"cannot send", []string{"unreachable", "no_leader_contact"}, onVoter(func(g *grayCluster, victim *node) {
		g.cutEach(g.Others(victim), func(to string) []cut { return []cut{{from: victim.Name, to: to}} })
	})},
	{"cannot receive", []string{"unreachable", "no_leader_contact"}, onVoter(func(g *grayCluster, victim *node) {
		g.cutEach(g.Others(victim), func(from string) []cut { return []cut{{from: from, to: victim.Name}} })
	})},
	{"catching up", []string{"behind"}, onVoter((*grayCluster).leaveBehind)},
	{"stopping", []string{"stopping"}, onVoter(func(g *grayCluster, victim *node) {
		victim.Kill()
		victim.Configure("--shutdown-delay", "1h")
		testenv.Must(g.t, victim.Launch())
		g.waitReady(g.Members...)
		testenv.Must(g.t, victim.Signal(syscall.SIGTERM))
	})},
	{"unreachable learner", []string{"unreachable"}, func(g *grayCluster, victim *node) string {
		g.must(g.operate("member", "add", "archive", "--address", g.f.at(victim.Name, portPeer+50), "--learner"))
		return "archive"
	}},
}

// TestNetHealthMatchesExperiment compares what every surface reports with what happens when further
// members stop. The seed decides which faults begin on the leader.
func TestNetHealthMatchesExperiment(t *testing.T) {
	t.Logf("seed %d (-net.seed)", netSeed())
	var careful []string
	for _, size := range []int{3, 5} {
		for i, fault := range memberFaults {
			onLeader := (netSeed()+uint64(i+size/2))%2 == 0
			name := fmt.Sprintf("%d nodes, %s", size, fault.name)
			t.Run(name, func(t *testing.T) {
				if runHealthExperiment(t, size, fault, onLeader) {
					careful = append(careful, name)
				}
			})
		}
	}
	t.Logf("writes continued although the stop was rejected: %q", careful)
}

// healthExperiment is a cluster with at most one faulty member.
type healthExperiment struct {
	*grayCluster
	fault   memberFault
	faulty  string          // empty if all members are healthy
	healthy testenv.Members // the running voters without a fault
	stopped []*node
}

// runHealthExperiment reports whether writes continued after a stop that the cluster had rejected.
func runHealthExperiment(t *testing.T, size int, fault memberFault, onLeader bool) (careful bool) {
	g := newGrayCluster(t, size, "--leave-on-stop")
	victim := g.waitLeader(nil)
	if !onLeader {
		victim = g.Others(victim)[0]
	}
	t.Logf("the fault begins on %s; leader: %v", victim.Name, onLeader)
	e := &healthExperiment{grayCluster: g, fault: fault, faulty: fault.inject(g, victim)}
	e.healthy = slices.DeleteFunc(slices.Clone(g.Members), func(nd *node) bool { return nd.Name == e.faulty })

	// Each promised failure hits the leader, which is the hardest one to survive.
	for e.awaitAgreement(); e.tolerance() > 0; e.awaitAgreement() {
		leader := e.healthyLeader()
		leader.Kill()
		e.noteStopped(leader)
		if err := e.writeLater(testenv.Timeout); err != nil {
			t.Fatalf("a write without %s returned %v, although the cluster promised to tolerate that failure", leader.Name, err)
		}
	}

	other := e.healthyFollower()
	if out, err := e.command("member", "remove", other.Name); !strings.Contains(fmt.Sprint(err), "LAST_VOTER") {
		t.Fatalf("member remove %s returned %q, %v; want LAST_VOTER", other.Name, out, err)
	}
	other.Terminate(t)
	e.noteStopped(other)
	// A stopping member votes until it has left too.
	left := strings.Contains(other.Output(), "left the cluster")
	if want := fault.name == "stopping"; left != want {
		t.Fatalf("%s left the cluster as it stopped: %v, want %v", other.Name, left, want)
	}
	careful = e.writeLater(writesResume) == nil
	if left {
		return careful
	}

	// The healthy voters do not need the faulty member.
	testenv.Must(t, other.Launch())
	e.healthy = append(e.healthy, other)
	testenv.Must(t, testenv.Poll("the removal of "+e.faulty, func() error {
		_, err := e.command("member", "remove", e.faulty)
		return err
	}))
	if err := e.writeLater(testenv.Timeout); err != nil {
		t.Errorf("a write after the removal of %s returned %v, want success", e.faulty, err)
	}
	return careful
}

// tolerance is the failure tolerance that the experiment expects.
func (e *healthExperiment) tolerance() int { return len(e.healthy) - (len(e.Members)/2 + 1) }

func (e *healthExperiment) noteStopped(nd *node) {
	e.healthy = slices.DeleteFunc(e.healthy, func(h *node) bool { return h == nd })
	e.stopped = append(e.stopped, nd)
}

func (e *healthExperiment) healthyLeader() *node {
	var leader *node
	testenv.Must(e.t, testenv.Poll("a healthy leader", func() (err error) {
		if leader = natstest.Leader(e.healthy); leader != nil {
			return nil
		}
		if e.fault.name == "stopping" { // such a member may lead until its delay ends
			_, err = e.command("leader", "transfer")
		}
		return cmp.Or(err, errors.New("no healthy node leads"))
	}))
	return leader
}

func (e *healthExperiment) healthyFollower() *node {
	return e.healthy.Others(e.healthyLeader())[0]
}

func (e *healthExperiment) healthyURLs() string { return e.healthy.NATSURLs() }

// writeLater acquires and releases a lock through the healthy nodes. It first lets the failure take
// effect, because a leader keeps serving for 2 s after it has lost its NATS routes.
func (e *healthExperiment) writeLater(limit time.Duration) error {
	pause(e.t.Context(), 3*time.Second)
	ctx, cancel := context.WithTimeout(e.t.Context(), limit)
	defer cancel()
	c, err := connectApp(ctx, e.Profile, e.healthyURLs())
	if err != nil {
		return err
	}
	defer c.Close()
	lock, err := c.Lock(ctx, fmt.Sprint("write-", time.Now().UnixNano()))
	if err != nil {
		return err
	}
	return lock.Unlock(ctx)
}

// leaveBehind restarts a node with a backlog, which then grows faster than its link can carry it.
func (g *grayCluster) leaveBehind(victim *node) {
	victim.Kill()
	ctx := g.t.Context()
	c, err := connectApp(ctx, g.Profile, g.Others(victim).NATSURLs(), client.WithTimeout(testenv.Timeout))
	testenv.Must(g.t, err)
	padding := client.Meta(map[string]string{"padding": strings.Repeat("x", 4000)})
	write := func(i int) error {
		lock, err := c.Lock(ctx, fmt.Sprint("backlog-", i), padding)
		if err != nil {
			return err
		}
		return lock.Unlock(ctx)
	}
	var writer sync.WaitGroup
	g.t.Cleanup(func() {
		writer.Wait()
		c.Close()
	})
	const backlog, total = 2000, 20_000
	for i := range backlog {
		testenv.Must(g.t, write(i))
	}
	writer.Go(func() {
		for i := backlog; i < total && ctx.Err() == nil; i++ {
			_ = write(i) // fails while the experiment has stopped the quorum
			pause(ctx, 10*time.Millisecond)
		}
	})
	g.f.slow(victim.Name, 2000)
	testenv.Must(g.t, victim.Launch())
}

// TestNetHealthOfLinkBetweenFollowers cuts a link that no traffic uses until the leader is gone. The
// chart's timeouts make the transport slow to notice.
func TestNetHealthOfLinkBetweenFollowers(t *testing.T) {
	for name, port := range map[string]int{"Raft": portPeer, "NATS": portRoutes} {
		t.Run(name, func(t *testing.T) {
			g := newGrayCluster(t, 3, testenv.ChartTimeouts...)
			leader := g.waitLeader(nil)
			followers := g.Others(leader)
			g.f.cuts(both(followers[0].Name, followers[1].Name, port)...)
			if port == portRoutes {
				pause(t.Context(), 3*time.Second) // the documented time to detect this fault
			}
			e := &healthExperiment{grayCluster: g, healthy: g.Members}
			_, err := e.command("member", "remove", leader.Name)
			if !strings.Contains(fmt.Sprint(err), "is not connected with") {
				t.Fatalf("member remove %s returned %v, want a rejection that names the link", leader.Name, err)
			}
			g.must(e.command("member", "can-stop", followers[0].Name))
			g.heal()
			testenv.Must(t, testenv.Poll("the leader to be able to stop", func() error {
				_, err := e.command("member", "can-stop", leader.Name)
				return err
			}))
		})
	}
}
