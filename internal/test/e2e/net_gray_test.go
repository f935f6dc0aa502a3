//go:build net

package e2e

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
)

var (
	flagGray        = flag.Int("net.gray", 44, "number of gray failures, divided among four configurations")
	flagGrayRelease = flag.String("net.gray-release", "", "run the gray failures against this `version` instead of the working tree")
)

const (
	// writesResume is the bound of docs/guarantees.md for a client's write.
	writesResume = 7 * time.Second
	// grayFailureTime outlasts the lease of a holder that cannot renew.
	grayFailureTime = 15 * time.Second
)

// grayFailure leaves a healthy quorum that clients can reach.
type grayFailure struct {
	name  string
	begin func(g *grayCluster, leader *node, followers []*node)
}

var grayFailures = []grayFailure{
	{"the leader's links drop large packets", func(g *grayCluster, leader *node, followers []*node) {
		g.cutEach(followers, func(to string) []cut {
			return []cut{{from: leader.Name, to: to, above: 1400}, {from: to, to: leader.Name, above: 1400}}
		})
	}},
	{"the leader cannot send to members", func(g *grayCluster, leader *node, followers []*node) {
		g.cutEach(followers, func(to string) []cut { return []cut{{from: leader.Name, to: to}} })
	}},
	{"the leader cannot receive from members", func(g *grayCluster, leader *node, followers []*node) {
		g.cutEach(followers, func(from string) []cut { return []cut{{from: from, to: leader.Name}} })
	}},
	{"the leader's routes are cut", func(g *grayCluster, leader *node, followers []*node) {
		g.cutEach(followers, func(to string) []cut { return both(leader.Name, to, portRoutes) })
	}},
	{"the leader's peer connections are cut", func(g *grayCluster, leader *node, followers []*node) {
		g.cutEach(followers, func(to string) []cut { return both(leader.Name, to, portPeer) })
	}},
	{"a follower is isolated from the members", func(g *grayCluster, _ *node, followers []*node) {
		g.cutEach(g.Others(followers[0]), func(to string) []cut { return both(followers[0].Name, to) })
	}},
	{"the leader's disk is full", func(g *grayCluster, leader *node, _ []*node) { g.fill(leader) }},
	{"the leader dies while all disks are slow", func(g *grayCluster, leader *node, followers []*node) {
		for _, nd := range followers {
			g.slowDisk(nd, 200*time.Millisecond)
		}
		g.crash(leader)
	}},
	{"the leader dies while the name server fails", func(g *grayCluster, leader *node, _ []*node) {
		g.dnsFails.Store(true)
		g.crash(leader)
		g.undo = append(g.undo, func() { g.dnsFails.Store(false) })
	}},
	{"a transfer to a frozen follower fails", func(g *grayCluster, leader *node, followers []*node) {
		g.freeze(followers[0])
		out, err := g.coordd("leader", "transfer", followers[0].Name, "--nats-url", leader.NATSURL)
		if err == nil {
			g.t.Errorf("the transfer to frozen %s returned %q; want an error", followers[0].Name, out)
		}
	}},
	{"the leader's host fails after the followers have paused", func(g *grayCluster, leader *node, followers []*node) {
		for _, nd := range followers {
			testenv.Must(g.t, nd.Pause())
			pause(g.t.Context(), 2*time.Second)
			testenv.Must(g.t, nd.Resume())
			g.waitReady(nd)
		}
		g.f.unplug(leader.Name)
	}},
}

// TestNetGrayFailures checks the availability guarantee on real processes: writes resume within the
// bound, and Go, HTTP and `lock run` holders with the default TTL keep their locks.
func TestNetGrayFailures(t *testing.T) {
	t.Logf("seed %d (-net.seed)", netSeed())
	rnd := rand.New(rand.NewPCG(netSeed(), 50))
	var order []grayFailure
	for len(order) < *flagGray {
		for _, i := range rnd.Perm(len(grayFailures)) {
			order = append(order, grayFailures[i])
		}
	}
	order = order[:*flagGray]
	var total grayResult
	configurations := []struct {
		name  string
		nodes int
		flags []string
	}{
		{"3 nodes", 3, nil}, {"5 nodes", 5, nil},
		{"3 nodes, chart", 3, testenv.ChartTimeouts}, {"5 nodes, chart", 5, testenv.ChartTimeouts},
	}
	for i, c := range configurations {
		share := order[i*len(order)/len(configurations) : (i+1)*len(order)/len(configurations)]
		share = slices.DeleteFunc(slices.Clone(share), func(f grayFailure) bool { return !strings.Contains(f.name, *flagShape) })
		if len(share) == 0 {
			continue
		}
		rnd := rand.New(rand.NewPCG(netSeed(), uint64(i)))
		t.Run(c.name, func(t *testing.T) {
			g := newGrayCluster(t, c.nodes, c.flags...)
			holders := startHolders(g.cluster, g.NATSURLs(), 2*c.nodes, 100*time.Millisecond)
			for _, failure := range share {
				result := g.inject(failure, holders, rnd)
				t.Logf("%-56s longest write stall %6v, %d locks lost", failure.name, result.stall, len(result.lost))
				if result.stall > writesResume || len(result.lost) > 0 {
					t.Errorf("%s: writes stalled for %v, and lost locks are %q; want at most %v, and none",
						failure.name, result.stall, result.lost, writesResume)
				}
				total.stall = max(total.stall, result.stall)
				total.lost = append(total.lost, result.lost...)
			}
		})
	}
	t.Logf("all failures: longest write stall %v, %d locks lost", total.stall, len(total.lost))
}

// grayResult is what clients observed during a failure.
type grayResult struct {
	stall time.Duration
	lost  []string
}

// inject runs one failure from a healthy cluster to a healthy cluster.
func (g *grayCluster) inject(failure grayFailure, h *holders, rnd *rand.Rand) grayResult {
	h.awaitHealthy()
	leader := g.waitLeader(nil)
	followers := g.Others(leader)
	rnd.Shuffle(len(followers), func(i, j int) { followers[i], followers[j] = followers[j], followers[i] })
	began := time.Now()
	failure.begin(g, leader, followers)
	pause(g.t.Context(), grayFailureTime)
	stall := h.longestStall(began)
	g.heal()
	h.awaitHealthy()
	return grayResult{stall, h.takeLost()}
}

// TestNetRoutesDropLargePackets checks that the leader detects the fault without client traffic.
// Otherwise a client's large request has to block one route after another before the leader yields.
func TestNetRoutesDropLargePackets(t *testing.T) {
	g := newGrayCluster(t, 3)
	leader := g.waitLeader(nil)
	g.cutEach(g.Others(leader), func(to string) []cut {
		cuts := both(leader.Name, to, portRoutes)
		cuts[0].above, cuts[1].above = 1400, 1400
		return cuts
	})
	testenv.Must(t, testenv.PollFor(grayFailureTime, "another leader", func() error {
		if now := g.leader(); now == nil || now == leader {
			return fmt.Errorf("%s has not transferred leadership, want a transfer", leader.Name)
		}
		return nil
	}))
}

// TestNetStalledCommits stalls the followers' disks. The leader passes heartbeats, and no other
// member could do better.
func TestNetStalledCommits(t *testing.T) {
	g := newGrayCluster(t, 3)
	leader := g.waitLeader(nil)
	c, err := g.connectApp(t.Context())
	testenv.Must(t, err)
	defer c.Close()
	for _, nd := range g.Others(leader) {
		g.slowDisk(nd, time.Minute)
	}
	write := make(chan error, 1)
	go func() {
		_, err := c.Lock(t.Context(), "a")
		write <- err
	}()
	testenv.Eventually(t, "/readyz to report the stall", func() bool {
		code, body := leader.Get("/readyz?verbose")
		return code == http.StatusServiceUnavailable && strings.Contains(body, "no entry has been committed")
	})
	if _, body := leader.Get("/api/v1/health"); !strings.Contains(body, `"STALLED"`) {
		t.Errorf("GET /health returned %s; want STALLED", body)
	}
	if _, body := leader.Get("/metrics"); !strings.Contains(body, "\ncoordd_commits_stalled 1\n") {
		t.Error("GET /metrics lacks coordd_commits_stalled 1")
	}
	if out, err := g.operate("check", "cluster"); err == nil || !strings.Contains(string(out), leader.Name+" has seen no commit") {
		t.Errorf("check cluster returned %v and %s; want a failure that names the stall", err, out)
	}
	if log := leader.Output(); strings.Contains(log, "stepping down") {
		t.Errorf("%s stepped down, although no member could do better:\n%s", leader.Name, log)
	}
	g.heal()
	if err := <-write; err != nil {
		t.Errorf("Lock returned %v after the disks recovered; want nil", err)
	}
}

// cutEach applies the cuts that are returned for each of the nodes.
func (g *grayCluster) cutEach(nodes []*node, cutsOf func(host string) []cut) {
	var all []cut
	for _, nd := range nodes {
		all = append(all, cutsOf(nd.Name)...)
	}
	g.f.cuts(all...)
}

func (g *grayCluster) crash(nd *node) {
	nd.Kill()
	g.undo = append(g.undo, func() { testenv.Must(g.t, nd.Launch()) })
}

func (g *grayCluster) freeze(nd *node) {
	testenv.Must(g.t, nd.Pause())
	g.undo = append(g.undo, func() { testenv.Must(g.t, nd.Resume()) })
}

func (g *grayCluster) slowDisk(nd *node, delay time.Duration) {
	g.undo = append(g.undo, g.disks.begin(nd.PID(), delay))
}
