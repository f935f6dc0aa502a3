//go:build e2e

package e2e

import (
	"context"
	"fmt"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/e2e/idset"
	"github.com/coordd/coordd/internal/test/mutation"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
	"github.com/coordd/coordd/pkg/idgen"
)

const (
	flakeWindow = 2 * time.Second
	// flakeAhead is how far the clock is stepped forward and then back. A cluster accepts a step of
	// up to an hour.
	flakeAhead = 59 * time.Minute
	// flakeSome IDs prove that a process is generating. The process that takes over generates
	// flakeMany, a few hundred milliseconds' worth.
	flakeSome, flakeMany = 100_000, 1_000_000
)

// TestEndToEndSnowflakeWorkerTakeover pauses the process that leases a pool's only worker for
// longer than its window. The worker is then leased to a second process by a leader whose clock has
// been set back an hour, to the time when the first process started generating IDs. The first
// process then resumes with its stale lease. All IDs must be unique.
func TestEndToEndSnowflakeWorkerTakeover(t *testing.T) {
	f := newFlakes(t, buildBinary(t, "-tags=e2e"))
	if drawn, twice := f.takeOver(true); twice > 0 {
		t.Errorf("%d of %d IDs are duplicates", twice, drawn)
	}
}

// TestEndToEndSnowflakeWorkerTakeoverWithoutRectangles runs the same scenario against a mutant that
// starts each window at the node's clock. The test must detect duplicates.
func TestEndToEndSnowflakeWorkerTakeoverWithoutRectangles(t *testing.T) {
	t.Setenv(mutation.Variable, "rectangle-above-floor")
	f := newFlakes(t, buildBinary(t, "-tags=e2e"))
	if drawn, twice := f.takeOver(false); twice == 0 {
		t.Errorf("got no duplicates among %d IDs although windows had no floor", drawn)
	}
}

// flakes is a pool with one worker and two processes that compete for it.
type flakes struct {
	t     *testing.T
	dir   string
	c     *cluster
	walls []*atomic.Int64
	g     *idSharedState
	set   *idset.Set
}

// flakeSet and flakePool are the names of the ID set and the pool.
const flakeSet, flakePool = "flakes", "one"

func newFlakes(t *testing.T, bin string) *flakes {
	t.Helper()
	f := &flakes{t: t, dir: t.TempDir()}
	f.c = newCluster(t, bin, 3)
	for _, nd := range f.c.Members {
		f.walls = append(f.walls, useClockFile(t, nd, filepath.Join(f.dir, nd.Name+".wall")))
	}
	var err error
	if f.g, err = share[idSharedState](filepath.Join(f.dir, idSharedStateFile)); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(f.dir, flakeSet+idSetSuffix)
	if err := idset.Create(path, 1<<20); err != nil {
		t.Fatal(err)
	}
	if f.set, err = idset.Open(path); err != nil {
		t.Fatal(err)
	}
	return f
}

// clocks sets the clock offset of all nodes.
func (f *flakes) clocks(ahead time.Duration) {
	for _, w := range f.walls {
		w.Store(int64(ahead))
	}
}

// takeOver runs the scenario. Without floors, the first process gets no time after its last ID,
// because the clock has gone back.
func (f *flakes) takeOver(floors bool) (drawn, twice int64) {
	t := f.t
	f.c.start(f.c.Members...)
	first := f.start(0)
	testenv.Eventually(t, "the first process to generate IDs for most of its window", func() bool { return f.span() > flakeWindow*3/4 })
	f.clocks(flakeAhead)
	testenv.Eventually(t, "the first process to use the advanced clock", func() bool { return time.Duration(f.g.ahead.Load()) > flakeAhead-time.Minute })

	stopped := time.Now()
	if err := first.child.proc.Signal(syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	back := f.freezeClocks(idgen.Snowflake(f.set.Summary().Min).Time())
	t.Logf("new leader after %v, with a clock an hour behind its predecessor's", f.c.changeLeader(false))
	testenv.Eventually(t, "the pause to outlast the window", func() bool { return time.Since(stopped) > 3*flakeWindow })
	second := f.start(1)
	second.draws(flakeMany)
	back()
	before, rejections := first.count.drawn.Load(), first.errors.Load()
	if err := first.child.proc.Signal(syscall.SIGCONT); err != nil {
		t.Fatal(err)
	}
	paused := time.Since(stopped).Round(time.Millisecond)
	testenv.Eventually(t, "the first process to detect the loss of its worker", func() bool { return first.errors.Load() > rejections })
	woken := first.count.drawn.Load() - before
	second.draws(second.count.drawn.Load() + flakeSome)
	second.child.kill()
	second.count.settle()
	if floors {
		first.draws(first.count.drawn.Load() + flakeSome)
	}
	f.g.ending.Store(1)
	first.child.finish(t)

	for _, p := range []*flake{first, second} {
		drawn, twice = drawn+p.count.drawn.Load(), twice+p.count.twice.Load()
	}
	sum := f.set.Summary()
	t.Logf("paused for %v with windows of %v: %d IDs from the first process (%d between resuming and being rejected), %d from the second; %d in the set, %d duplicates",
		paused, flakeWindow, first.count.drawn.Load(), woken, second.count.drawn.Load(), sum.Count, twice)
	if once := drawn - twice; sum.Count < once || sum.Count > once+second.count.lost.Load() {
		t.Errorf("%d IDs are in the set, %d were counted", sum.Count, once)
	}
	return drawn, twice
}

// span returns the time between the first and the last ID.
func (f *flakes) span() time.Duration {
	sum := f.set.Summary()
	if sum.Count == 0 {
		return 0
	}
	return idgen.Snowflake(sum.Max).Time().Sub(idgen.Snowflake(sum.Min).Time())
}

// freezeClocks holds the clocks of all nodes at a fixed time, so that the result does not depend on
// when they are read. The returned function releases them.
func (f *flakes) freezeClocks(at time.Time) (goOn func()) {
	ctx, cancel := context.WithCancel(f.t.Context())
	done := make(chan struct{})
	f.clocks(time.Until(at))
	go func() {
		defer close(done)
		for ctx.Err() == nil {
			f.clocks(time.Until(at))
			pause(ctx, time.Millisecond)
		}
	}()
	return func() { cancel(); <-done }
}

// flake is one of the two processes.
type flake struct {
	f      *flakes
	count  *idCounter
	errors *atomic.Int64
	child  *child
}

func (f *flakes) start(number int) *flake {
	c := &f.g.clients[number]
	return &flake{f, &c.sources[0], &c.errors, startChild(f.t, f.c, task{Role: "flake", File: f.dir, Number: number})}
}

// draws waits until the process has generated n IDs.
func (p *flake) draws(n int64) {
	p.f.t.Helper()
	testenv.Eventually(p.f.t, fmt.Sprintf("%d IDs", n), func() bool { return p.count.drawn.Load() >= n })
}

// drawFlakes is the main function of the processes. It generates IDs as fast as possible and
// continues after errors.
func (k task) drawFlakes(t *testing.T) {
	g, err := share[idSharedState](filepath.Join(k.File, idSharedStateFile))
	if err != nil {
		t.Fatal(err)
	}
	set, err := idset.Open(filepath.Join(k.File, flakeSet+idSetSuffix))
	if err != nil {
		t.Fatal(err)
	}
	c, err := k.connectApp(t.Context(), client.WithTimeout(time.Second))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	d := &idDrawer{idClient: &idClient{k: k, g: g}, name: "Snowflake", count: &g.clients[k.Number].sources[0], cursor: set.Cursor()}
	flakes, err := c.Snowflake(t.Context(), flakePool, client.Workers(1), client.Window(flakeWindow))
	for ; err != nil && g.ending.Load() == 0; flakes, err = c.Snowflake(t.Context(), flakePool, client.Workers(1), client.Window(flakeWindow)) {
		pause(t.Context(), idTick) // another process has the worker
	}
	last := int64(0)
	for g.ending.Load() == 0 {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		err := d.numbers(flakes.Next)(ctx, idGulp)
		cancel()
		if err != nil {
			d.failed(err)
		}
		if n := d.last; n < last {
			g.reportViolation("Snowflake: process %d generated %d after %d", k.Number, n, last)
		} else {
			last = n
			g.clockWas(idgen.Snowflake(n).Time())
		}
	}
}
