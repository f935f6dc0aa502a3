//go:build net

package e2e

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
)

var (
	flagRounds = flag.Int("net.rounds", 1, "how many times each fault is injected")
	flagNetFor = flag.Duration("net.budget", 0, "start no more faults after this time, divided among the tests; 0 means no limit")
	flagNetSee = flag.Uint64("net.seed", 0, "seed for the order and targets of faults; 0 picks a random seed")
	flagShape  = flag.String("net.only", "", "inject only faults whose name contains this string")
)

const (
	netClients = 8
	netLocks   = 12
	// netPace is a client's delay between rounds. It is short enough that some request is always in
	// flight.
	netPace = 20 * time.Millisecond
)

// netSeed is the run's seed.
var netSeed = sync.OnceValue(func() uint64 {
	if *flagNetSee != 0 {
		return *flagNetSee
	}
	return rand.Uint64()
})

// netRun is a cluster on a fabric under client load, with a record of its faults.
type netRun struct {
	*workload
	ps       *primitives
	f        *fabric
	px       *proxies
	rnd      *rand.Rand
	injected int

	stop    func()   // stops the clients and waits for them
	release func()   // releases the locks held throughout the run
	marks   []string // sequences created during faults
}

// shape is one kind of fault.
type shape struct {
	name   string
	hold   time.Duration // minimum duration
	serves bool          // a quorum is connected and reachable, so service must recover during the fault
	do     func(x *activeFault)
}

// activeFault is a fault in progress.
type activeFault struct {
	*netRun
	leader *node
	rest   []*node // in random order
	during sync.WaitGroup
	ctx    context.Context // cancelled when the fault ends
	undo   []func()        // cleanups in addition to healing the network
}

// newNodes configures a cluster on the fabric's hosts n1, n2 and so on.
func newNodes(t *testing.T, f *fabric, n int, outside bool, px *proxies) *cluster {
	t.Helper()
	c := clusterOf(t, testenv.Plain(), buildBinary(t))
	var external []string
	for _, h := range f.hosts[n:] {
		external = append(external, "nats://"+f.at(h, portNATS))
	}
	for _, h := range f.hosts[:n] {
		nd := f.addNode(c, c.Profile.At(f.addr(h)), h, filepath.Join(t.TempDir(), h))
		nd.Set("--cluster", "net")
		if px != nil {
			nd.Profile = c.Profile.At(px.addr(h)) // for the other members; the URLs stay direct
		}
	}
	c.Configure("--insecure", "--log-level", "info")
	c.link()
	if outside {
		for _, nd := range c.Members {
			nd.UseExternalNATS(strings.Join(external, ","))
		}
	}
	c.EndWith(t)
	return c
}

// newRun starts the nodes and the clients.
func newRun(t *testing.T, f *fabric, n int, outside bool, px *proxies, salt uint64) *netRun {
	t.Helper()
	t.Logf("seed %d (-net.seed)", netSeed())
	c := newNodes(t, f, n, outside, px)
	c.start(c.Members...)
	r := &netRun{workload: newWorkload(c, netLocks), f: f, px: px, rnd: rand.New(rand.NewPCG(netSeed(), salt))}
	r.pace = netPace
	if px != nil {
		r.urls = px.urls()
		// The addresses that servers advertise would bypass the proxy.
		r.options = []client.Option{client.WithNATSOptions(nats.IgnoreDiscoveredServers())}
	}
	r.ps = newPrimitives(r.workload)
	// Holders are idle, and a fault can expire a lease without failing any request.
	r.release = r.holdThrough(6, 1, client.WithTTL(3*testenv.Timeout))
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() { r.run(ctx, netClients) })
	wg.Go(func() { r.ps.run(ctx) })
	wg.Go(func() { r.mark(ctx) })
	for i, nd := range r.Members {
		wg.Go(func() { r.readAt(ctx, nd, netClients+3*i) })
		wg.Go(func() { r.readAt(ctx, nd, netClients+3*i+1, client.WithFollowerReads()) })
		wg.Go(func() { r.pollReadsAt(ctx, nd, netClients+3*i+2) })
	}
	r.stop = func() { cancel(); wg.Wait() }
	t.Cleanup(r.stop)
	return r
}

// readAt reads locks only through one node's NATS server. A partitioned node is queried too, and
// must respond correctly or not at all.
func (r *netRun) readAt(ctx context.Context, nd *node, id int, opts ...client.Option) {
	c, err := client.Connect(ctx, nd.NATSURL, append(opts, client.WithTimeout(time.Second), client.WithNATSOptions(nats.IgnoreDiscoveredServers()))...)
	if err != nil {
		r.t.Error(err)
		return
	}
	defer c.Close()
	for ; ctx.Err() == nil; pause(ctx, netPace) {
		name := r.pick()
		r.hist.read(ctx, c, name, name, id)
	}
}

// firstMark returns the start value of the i-th sequence.
func firstMark(i int) int64 { return int64(1000 + 7*i) }

// mark creates sequences during every fault and never touches them again. These acknowledged writes
// must still exist at the end.
func (r *netRun) mark(ctx context.Context) {
	c, err := r.connect(ctx, "marks")
	if err != nil {
		r.t.Error(err)
		return
	}
	defer c.Close()
	for ; ctx.Err() == nil; pause(ctx, 250*time.Millisecond) {
		name := fmt.Sprintf("mark-%d", len(r.marks))
		once, cancel := bounded()
		if _, err := c.Sequence(once, name, client.Start(firstMark(len(r.marks)))); err != nil {
			r.fail("mark", err)
			name = "" // outcome unknown
		}
		cancel()
		r.marks = append(r.marks, name)
	}
}

// finish stops the clients and checks all their observations.
func (r *netRun) finish() {
	r.t.Helper()
	r.settled()
	r.stop()
	r.release()
	r.check()
	r.ps.check()
	for i, name := range r.marks {
		var reply struct {
			Sequence struct {
				Next int64 `json:"next,string"`
			} `json:"sequence"`
		}
		if name == "" {
			continue
		}
		if r.request("coord.v1.default.id.get."+name, "{}", &reply); reply.Sequence.Next != firstMark(i) {
			r.t.Errorf("%s was created with start %d, but is at %d", name, firstMark(i), reply.Sequence.Next)
		}
	}
	r.t.Logf("%d faults; verified %d writes acknowledged during them", r.injected, len(r.marks))
	if r.injected == 0 && *flagShape == "" {
		r.t.Error("no faults were injected")
	}
}

// settled waits until every node is ready and every client makes progress, and returns the leader.
func (r *netRun) settled() *node {
	r.t.Helper()
	r.waitReady(r.Members...)
	from := time.Now()
	testenv.Eventually(r.t, "every client to acquire a lock", func() bool { return r.servedSince(from) == netClients })
	return r.waitLeader(nil)
}

// injectFault injects one fault, checks its effect on service, heals it and measures the recovery
// time.
func (r *netRun) injectFault(s shape) {
	r.t.Helper()
	leader := r.settled()
	r.injected++
	r.rename()
	rest := r.Others(leader)
	r.rnd.Shuffle(len(rest), func(i, j int) { rest[i], rest[j] = rest[j], rest[i] })
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	x := &activeFault{netRun: r, leader: leader, rest: rest, ctx: ctx}
	s.do(x)
	began := time.Now() // earlier requests may have got through
	if s.serves {
		testenv.Eventually(r.t, fmt.Sprintf("service during %q (leader %s)", s.name, leader.Name), func() bool { return r.servedSince(began) > 0 })
	}
	served := time.Since(began)
	pause(ctx, s.hold+r.longer()-served)
	cancel()
	x.during.Wait()
	healed := time.Now()
	for _, undo := range slices.Backward(x.undo) {
		undo()
	}
	r.f.heal()
	r.waitReady(r.Members...)
	healthy := time.Since(healed)
	r.settled()
	r.t.Logf("%-60s first success %8v, longest pause %8v; healthy %8v after the end", s.name, served.Round(time.Millisecond),
		r.longestPause(began, healed).Round(time.Millisecond), healthy.Round(time.Millisecond))
}

// longer returns a random extension of a fault's minimum duration, unless the run has a time
// budget.
func (r *netRun) longer() time.Duration {
	if *flagNetFor > 0 {
		return 0
	}
	return time.Duration(r.rnd.Int64N(int64(held)))
}

// runAll injects every shape once per round, in a seeded order, until the budget is used up.
func (r *netRun) runAll(shapes []shape, budget time.Duration) {
	r.t.Helper()
	begin := time.Now()
	for round := range *flagRounds {
		for _, i := range r.rnd.Perm(len(shapes)) {
			if !strings.Contains(shapes[i].name, *flagShape) {
				continue
			}
			if budget > 0 && time.Since(begin) > budget && r.injected > 0 {
				r.t.Logf("time budget used up after %d faults, in round %d", r.injected, round+1)
				return
			}
			r.injectFault(shapes[i])
		}
	}
}
