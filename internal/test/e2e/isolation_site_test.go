//go:build e2e

package e2e

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"go.yaml.in/yaml/v3"
	"golang.org/x/sys/unix"

	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/natstest"
)

const (
	floodQuota       = "32MiB" // as docs/quotas.md recommends
	floodConnections = 4       // over NATS
	// fixtureDrift is the change of the tenant's usage above which the next entry gets a new fixture.
	fixtureDrift = 1 << 20
)

// isolationSite is a cluster with the chart's resources as limits, and its two tenants.
type isolationSite struct {
	t          *testing.T // outlives the subtests
	cluster    *cluster
	millicores int
	slowdown   float64 // see measureSlowdown
	cgroups    []cgroup
	tenant     testenv.User

	fixture  *floodFixture // nil if the next entry needs a new cluster
	state    fixtureState
	usage    int   // bytes of the fixture
	entrance *node // the node to which both tenants connect
	victim   *child
	conns    []*nats.Conn
	web      sync.Map // an *http.Client with one connection, by caller
}

// chartRequests returns the resources that the Helm chart requests for a node.
func chartRequests(t *testing.T) (millicores, bytes int) {
	text, err := os.ReadFile(filepath.Join(testenv.Root(t), "deploy/helm/coordd/values.yaml"))
	testenv.Must(t, err)
	var values struct {
		Resources struct{ Requests struct{ CPU, Memory string } }
	}
	testenv.Must(t, yaml.Unmarshal(text, &values))
	requests := values.Resources.Requests
	var mebibytes int
	if _, err := fmt.Sscanf(requests.CPU+" "+requests.Memory, "%dm %dMi", &millicores, &mebibytes); err != nil {
		t.Fatalf("the chart requests %+v, want the units m and Mi: %v", requests, err)
	}
	return millicores, mebibytes << 20
}

// measureSlowdown returns how many times slower this machine's cores are than the core for which the
// latency limits hold, or 1 if they are faster. A CPU limit grants time, so a slower core does less
// work within it. The measurement uses no product code, so it cannot hide a slower product.
func measureSlowdown(t *testing.T) float64 {
	const reference = 6 * time.Millisecond
	var times []time.Duration
	for range 20 {
		numbers := rand.New(rand.NewPCG(1, 2)).Perm(100_000)
		began := time.Now()
		slices.Sort(numbers)
		times = append(times, time.Since(began))
	}
	fastest := slices.Min(times) // other load only adds time
	slowdown := max(1, float64(fastest)/float64(reference))
	t.Logf("a core sorts 100,000 numbers in %v instead of %v, so the latency limits are multiplied by %.1f",
		fastest.Round(10*time.Microsecond), reference, slowdown)
	return slowdown
}

func newIsolationSite(t *testing.T) *isolationSite {
	bin := *flagIsolationBinary
	if bin == "" {
		bin = buildBinary(t)
	}
	p := testenv.Production(t)
	s := &isolationSite{t: t, tenant: p.AddApp(t, floodNamespace), slowdown: measureSlowdown(t)}
	s.cluster = newClusterWith(t, p, bin, *flagIsolationNodes)
	if *flagIsolationProfiles != "" {
		s.cluster.Configure("--pprof")
	}
	millicores, memory := chartRequests(t)
	millicores = cmp.Or(*flagIsolationCPU, millicores)
	s.millicores = millicores
	for _, nd := range s.cluster.Members {
		s.cgroups = append(s.cgroups, limitMemoryAndPrepareCPU(t, nd, memory))
		// The Go runtime derives this value from a pod's limit. Here the limit is lifted at times.
		nd.Env = append(nd.Env, fmt.Sprint("GOMAXPROCS=", max(2, (millicores+999)/1000)))
	}
	t.Cleanup(s.stop)
	return s
}

func (s *isolationSite) stop() {
	s.fixture = nil
	if s.victim != nil {
		s.victim.kill()
	}
	for _, nd := range s.cluster.Members {
		nd.Kill()
	}
	for _, nc := range s.conns {
		nc.Close()
	}
	s.conns = nil
	s.closeHTTPClients(0)
}

// prepare starts a new cluster with a fixture, unless the running cluster has that fixture.
func (s *isolationSite) prepare(t *testing.T, f *floodFixture) {
	if s.fixture == f {
		return
	}
	began := time.Now()
	s.stop()
	s.limitCPU(t, 0)
	c := *s.cluster
	c.t = t
	for _, nd := range c.Members {
		testenv.Must(t, os.RemoveAll(nd.DataDir))
	}
	c.start(c.Members...)
	c.must(c.operate("quota", "set", "*", "--bytes", floodQuota))
	s.entrance = c.waitLeader(nil)
	if followers := c.Others(s.entrance); len(followers) > 0 {
		s.entrance = followers[0]
	}
	for range floodConnections {
		nc, err := natstest.Connect(c.Profile, s.tenant, s.entrance.NATSURL, nats.MaxReconnects(-1),
			nats.ReconnectWait(10*time.Millisecond), nats.ReconnectJitter(0, 0), nats.IgnoreDiscoveredServers(),
			nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}))
		testenv.Must(t, err)
		s.conns = append(s.conns, nc)
	}
	s.state = fixtureState{}
	if err := s.execute(1, f.build); err != nil {
		t.Fatalf("failed to build the fixture %s: %v", f.name, err)
	}
	s.usage = s.readUsage(t)
	s.victim = startVictim(s.t, s.entrance)
	s.fixture = f
	t.Logf("built the fixture %s in %.1f s: %.1f MiB of the quota, RSS %d MiB",
		f.name, time.Since(began).Seconds(), float64(s.usage)/(1<<20), s.peakRSS())
}

func (s *isolationSite) newRun(e *floodEntry) *floodRun {
	r := &floodRun{site: s, entry: e, begin: make(chan struct{}), done: make(chan struct{}), sessions: map[string]bool{}}
	r.ctx, r.cancel = context.WithCancel(s.t.Context())
	return r
}

// execute runs body in n callers outside a flood.
func (s *isolationSite) execute(n int, body func(*floodCaller)) error {
	r := s.newRun(nil)
	r.start(n, body)
	return r.finish(2 * time.Minute)
}

// finish waits for the callers, and returns their first failure.
func (r *floodRun) finish(timeout time.Duration) error {
	err := r.await(timeout, r.done)
	r.cancel()
	<-r.done
	if r.invalid != nil {
		return r.invalid
	}
	return err
}

// await waits until a channel is closed, and fails early if a node exits.
func (r *floodRun) await(timeout time.Duration, closed <-chan struct{}) error {
	for deadline := time.Now().Add(timeout); time.Now().Before(deadline); {
		select {
		case <-closed:
			return nil
		case <-time.After(cpuPeriod):
		}
		if err := r.site.checkNodes(); err != nil {
			return err
		}
	}
	return fmt.Errorf("the tenant's requests had no final response within %v", timeout)
}

// closeSessions frees the state of a run's callers.
func (s *isolationSite) closeSessions(r *floodRun) error {
	ids := slices.Collect(maps.Keys(r.sessions))
	const callers = 128
	return s.execute(callers, func(c *floodCaller) {
		for i := c.id; i < len(ids); i += callers {
			c.call(verb.SessionClose, "", (&floodSession{id: ids[i]}).credentials())
		}
	})
}

func (s *isolationSite) readUsage(t *testing.T) (bytes int) {
	var text string
	testenv.Must(t, s.execute(1, func(c *floodCaller) {
		text = floodResponse(floodResponse(c.call(verb.QuotaGet, "", nil).get("quota")).get("usage")).text("bytes")
	}))
	bytes, err := strconv.Atoi(text)
	testenv.Must(t, err)
	return bytes
}

func (s *isolationSite) httpClient(caller int) *http.Client {
	c, ok := s.web.Load(caller)
	if !ok {
		c = s.cluster.Profile.HTTPClient(s.tenant)
		s.web.Store(caller, c)
	}
	return c.(*http.Client)
}

// closeHTTPClients closes the connections of all but the first callers.
func (s *isolationSite) closeHTTPClients(keep int) {
	for caller, c := range s.web.Range {
		if caller.(int) >= keep {
			c.(*http.Client).CloseIdleConnections()
			s.web.Delete(caller)
		}
	}
}

func (s *isolationSite) limitCPU(t *testing.T, millicores int) {
	for _, g := range s.cgroups {
		testenv.Must(t, g.limitCPU(millicores))
	}
}

func (s *isolationSite) checkNodes() error {
	for _, nd := range s.cluster.Members {
		switch p := nd.Process(); {
		case p.Running():
		case p.Cmd.ProcessState.Exited():
			return fmt.Errorf("%s ended with %q, want a running node:\n%s", nd.Name, p.Cmd.ProcessState, p.Tail())
		default:
			return fmt.Errorf("%s ended with %q, as at its memory limit, want a running node", nd.Name, p.Cmd.ProcessState)
		}
	}
	return nil
}

// cpu returns the CPU time of all running nodes.
func (s *isolationSite) cpu() (sum time.Duration) {
	for _, nd := range s.cluster.Members {
		var now unix.Timespec
		// The clock's ID is that of clock_getcpuclockid(3).
		if pid := nd.PID(); pid != 0 && unix.ClockGettime(int32(^pid<<3|2), &now) == nil {
			sum += time.Duration(now.Nano())
		}
	}
	return sum
}

var peakRSSLine = regexp.MustCompile(`VmHWM:\s*(\d+) kB`)

// peakRSS returns the highest RSS of a running node since the last call, in MiB.
func (s *isolationSite) peakRSS() (peak int) {
	for _, nd := range s.cluster.Members {
		dir := fmt.Sprint("/proc/", nd.PID())
		status, _ := os.ReadFile(dir + "/status") // checkNodes reports a missing node
		if m := peakRSSLine.FindSubmatch(status); m != nil {
			kibibytes, _ := strconv.Atoi(string(m[1]))
			peak = max(peak, kibibytes>>10)
			_ = os.WriteFile(dir+"/clear_refs", []byte("5"), 0) // otherwise the peak covers earlier entries
		}
	}
	return peak
}

// saveProfile saves a profile of the leader, such as "heap", in the directory of -isolation.profiles.
func (s *isolationSite) saveProfile(t *testing.T, leader *node, page, file string) {
	p := s.cluster.Profile
	web := p.HTTPClient(p.Operator)
	web.Timeout = testenv.Timeout
	defer web.CloseIdleConnections()
	response, err := web.Get(leader.HTTPURL + "/debug/pprof/" + page)
	if err != nil {
		t.Logf("failed to fetch %s: %v", file, err)
		return
	}
	defer response.Body.Close()
	data, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode == http.StatusOK {
		err = os.WriteFile(filepath.Join(*flagIsolationProfiles, file), data, 0o600)
	}
	if err != nil || response.StatusCode != http.StatusOK {
		t.Logf("failed to save %s: status %d, %v", file, response.StatusCode, err)
	}
}
