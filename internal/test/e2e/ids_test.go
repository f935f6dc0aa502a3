//go:build e2e

package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/e2e/idset"
	"github.com/coordd/coordd/internal/test/released"
	"github.com/coordd/coordd/internal/test/testenv"
)

var (
	flagIDs     = flag.Int64("ids.count", 1_000_000, "number of IDs to generate in this run")
	flagIDsSpan = flag.Duration("ids.span", 20*time.Second, "time over which the IDs are generated, if the host is fast enough")
	flagIDsDir  = flag.String("ids.dir", "", "directory that keeps the state for a later run (default: a temporary directory)")
	flagIDsSeed = flag.Uint64("ids.seed", 0, "seed for the faults; 0 picks a random seed")
)

const (
	idSharedStateFile = "ground"
	idSetSuffix       = ".idset"
	idStateFile       = "state.json"
	// idWireOdds is the probability of each message fault.
	idWireOdds = 0.02
)

// idState is the state that a run passes to the next one, in addition to the sets and the shared
// memory.
type idState struct {
	Seed    uint64
	Runs    int
	Seconds float64
	Ports   []int
	Faults  map[string]int // by kind
}

// idConfig configures a run.
type idConfig struct {
	dir     string
	count   int64
	span    time.Duration
	seed    uint64
	bin     string
	faults  bool // inject process and clock faults
	forge   bool // forge responses
	oneLife time.Duration
	// released is the program of every second client process, or "" for this test binary.
	released string
}

// idRun is one run of the ID test.
type idRun struct {
	t     *testing.T
	cfg   idConfig
	c     *cluster
	g     *idSharedState
	walls []*atomic.Int64 // clock offsets of the nodes
	sets  map[string]*idset.Set
	state idState

	mu      sync.Mutex // guards state.Faults
	clients []*idProcess
}

// TestIDs generates IDs in eight processes with every client method, while nodes and clients are
// killed and paused, messages are dropped, duplicated and swapped, and clocks are stepped. Every
// returned ID goes into an exact set shared by all processes, and must be unique. Four of the
// processes use the client of 0.5.0.
func TestIDs(t *testing.T) {
	cfg := idConfig{dir: *flagIDsDir, count: *flagIDs, span: *flagIDsSpan, seed: *flagIDsSeed, bin: buildBinary(t, "-tags=e2e"), faults: true, oneLife: 8 * time.Second}
	if cfg.dir == "" {
		cfg.dir = t.TempDir()
	}
	cfg.released = releasedTestBinary(t, releaseOf("0.5.0"))
	r := newIDRun(t, cfg)
	r.run()
	r.report()
	r.check()
}

// releasedTestBinary builds this package of a release. Its child processes share the task,
// idSharedState and the sets with this test, so those formats must stay compatible.
func releasedTestBinary(t *testing.T, r release) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "e2e.test")
	cmd := exec.CommandContext(t.Context(), "go", "test", "-c", "-vet=off", "-tags=e2e", "-o", path, "./internal/test/e2e")
	cmd.Dir = r.Export(t)
	cmd.Env = append(os.Environ(), released.BuildEnv()...)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("build the tests of release %s: %v\n%s", r.Version, err, out)
	}
	return path
}

// TestIDsCheckDetectsResponseInstalledTwice makes clients install a response that another client
// has already installed. The uniqueness check must detect it.
func TestIDsCheckDetectsResponseInstalledTwice(t *testing.T) {
	r := newIDRun(t, idConfig{dir: t.TempDir(), count: 50_000, span: time.Second, bin: buildBinary(t, "-tags=e2e"), forge: true, oneLife: time.Minute})
	r.run()
	seen, untouched := 0, []string{"dense", "fence"}
	for set, sum := range r.sums() {
		t.Logf("%s: %d IDs, %d duplicates", set, sum.drawn, sum.twice)
		if sum.twice > 0 {
			seen++
		}
		if slices.Contains(untouched, set) && sum.twice > 0 {
			t.Errorf("%s: got duplicates although no response for this set was forged", set)
		}
	}
	// Responses to batched requests are not forged.
	if n := r.wireFaults()[replyForged]; n == 0 || seen < 2 {
		t.Errorf("%d responses were installed by more than one client, and %d sets detected it", n, seen)
	}
}

// newIDRun starts a new run or continues a saved one.
func newIDRun(t *testing.T, cfg idConfig) *idRun {
	t.Helper()
	r := &idRun{t: t, cfg: cfg, sets: map[string]*idset.Set{}, state: idState{Faults: map[string]int{}}}
	if err := os.MkdirAll(cfg.dir, 0o755); err != nil {
		t.Fatal(err)
	}
	r.load()
	if r.state.Ports == nil {
		r.state.Ports = freePorts(t, 3*testenv.PortsPerNode)
	}
	if r.state.Seed = cfg.seed; r.state.Seed == 0 {
		r.state.Seed = rand.Uint64()
	}
	r.state.Runs++
	r.save()
	t.Logf("run %d in %s, seed of the faults: %d (-ids.seed)", r.state.Runs, cfg.dir, r.state.Seed)
	var err error
	if r.g, err = share[idSharedState](filepath.Join(cfg.dir, idSharedStateFile)); err != nil {
		t.Fatal(err)
	}
	for _, s := range idLayouts {
		path := filepath.Join(cfg.dir, s.name+idSetSuffix)
		if err := idset.Create(path, s.room); err != nil && !errors.Is(err, os.ErrExist) {
			t.Fatal(err)
		}
		if r.sets[s.name], err = idset.Open(path); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = r.sets[s.name].Close() }) // the mapping is no longer in use
	}
	r.layOut()
	return r
}

func (r *idRun) load() {
	b, err := os.ReadFile(filepath.Join(r.cfg.dir, idStateFile))
	if errors.Is(err, os.ErrNotExist) {
		return
	}
	if err == nil {
		err = json.Unmarshal(b, &r.state)
	}
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *idRun) save() {
	r.mu.Lock()
	defer r.mu.Unlock()
	b, err := json.MarshalIndent(&r.state, "", " ")
	if err == nil {
		err = os.WriteFile(filepath.Join(r.cfg.dir, idStateFile), b, 0o644)
	}
	if err != nil {
		r.t.Fatal(err)
	}
}

// layOut configures the cluster with adjustable clocks.
func (r *idRun) layOut() {
	r.t.Helper()
	logs := filepath.Join(r.cfg.dir, "logs")
	if err := os.MkdirAll(logs, 0o755); err != nil {
		r.t.Fatal(err)
	}
	r.c = layOut(r.t, testenv.Plain(), r.cfg.bin, logs, testenv.Loopback(r.cfg.dir, r.state.Ports))
	for _, nd := range r.c.Members {
		r.walls = append(r.walls, useClockFile(r.t, nd, filepath.Join(r.cfg.dir, nd.Name+".wall")))
	}
}

// run generates the IDs of this run.
func (r *idRun) run() {
	r.t.Helper()
	r.c.start(r.c.Members...)
	began := time.Now()
	r.setTargets(began)
	for i := range idProcesses {
		p := &idProcess{r: r, number: i}
		p.start()
		r.clients = append(r.clients, p)
	}
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	if r.cfg.faults {
		rnd := func(n uint64) *rand.Rand { return rand.New(rand.NewPCG(r.state.Seed, n)) }
		wg.Go(func() { r.breakNodes(ctx, rnd(1)) })
		wg.Go(func() { r.killClients(ctx, rnd(2)) })
		wg.Go(func() { r.stopClients(ctx, rnd(3)) })
		wg.Go(func() { r.stepClocks(ctx, rnd(4)) })
	}
	r.waitForTargets(began)
	cancel()
	wg.Wait()
	r.g.odds.Store(0)
	r.g.ending.Store(1)
	for _, p := range r.clients {
		p.finish()
	}
	r.state.Seconds += time.Since(began).Seconds()
	r.save()
}

// setTargets divides this run's IDs among the sources of all processes.
func (r *idRun) setTargets(began time.Time) {
	r.g.began.Store(began.UnixNano())
	r.g.span.Store(int64(r.cfg.span))
	r.g.ending.Store(0)
	r.g.noted.Store(0)
	if !r.cfg.forge {
		r.g.odds.Store(idWireOdds * 1_000_000)
	}
	shares := 0
	for _, s := range idSources {
		shares += s.share
	}
	for p := range r.g.clients {
		for i, s := range idSources {
			c := &r.g.clients[p].sources[i]
			c.settle() // the previous run may have been killed
			c.base.Store(c.drawn.Load())
			c.target.Store(c.drawn.Load() + (r.cfg.count*int64(s.share)/int64(shares)+idProcesses-1)/idProcesses)
		}
	}
}

// waitForTargets waits until all IDs have been generated and every kind of fault has occurred.
func (r *idRun) waitForTargets(began time.Time) {
	reported := began
	for deadline := began.Add(r.cfg.span + 5*testenv.Timeout); ; pause(r.t.Context(), 50*time.Millisecond) {
		done, all := r.progress()
		missing := r.missingFaults()
		switch {
		case done >= all && len(missing) == 0 && (time.Since(began) >= r.cfg.span || !r.cfg.faults):
			return
		case r.g.noted.Load() > 0 && !r.cfg.forge:
			r.t.Errorf("stopping early because the run has failed")
			return
		case time.Now().After(deadline):
			r.t.Errorf("generated %d of %d IDs after %v; missing faults: %v", done, all, time.Since(began).Round(time.Second), missing)
			return
		case time.Since(reported) > 20*time.Second:
			reported = time.Now()
			r.t.Logf("after %v: %d of %d IDs", time.Since(began).Round(time.Second), done, all)
			r.save()
		}
	}
}

// progress returns the generated and total IDs of this run, for the sources that have a quota.
func (r *idRun) progress() (done, all int64) {
	for p := range r.g.clients {
		for i, s := range idSources {
			c := &r.g.clients[p].sources[i]
			base, target := c.base.Load(), c.target.Load()
			if s.share > 0 {
				all += target - base
				done += min(c.drawn.Load(), target) - base
			}
		}
	}
	return done, all
}

func (r *idRun) count(kind string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.state.Faults[kind]++
}
