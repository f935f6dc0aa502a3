//go:build e2e

package e2e

import (
	"flag"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
)

var (
	flagOnceProcesses = flag.Int("once.processes", 15, "number of worker processes, five per lock")
	flagOnceKeys      = flag.Int("once.keys", 60, "number of job keys")
)

// keysOfRound is the number of keys per round of faults.
const keysOfRound = 250

// onceRun is a cluster and the worker processes that run jobs against it.
type onceRun struct {
	*cluster
	state   *sharedJobState
	task    task
	workers []*jobProcess
	killed  int // number of killed workers
}

// jobProcess is the test's handle for a worker.
type jobProcess struct {
	*child
	ended atomic.Bool
}

// TestOnce makes processes compete for the jobs of many keys through the Go client, `coordd lock
// run --once` and HTTP, while jobs fail and workers and nodes are killed. Each key must complete
// exactly once, and no job may start after its completion.
func TestOnce(t *testing.T) {
	keys, lanes := *flagOnceKeys, *flagOnceProcesses/len(crew)
	if lanes < 1 || *flagOnceProcesses%len(crew) != 0 || keys < max(50, 10*lanes) || keys > maxKeys {
		t.Fatalf("the process count must be a multiple of five; the key count must be 50 to %d, and at least two per process", maxKeys)
	}
	rnd := seeded(t, *flagSeed, "-e2e.seed")
	c := newCluster(t, buildBinary(t), 3)
	c.start(c.Members...)
	r := &onceRun{cluster: c, task: task{Role: "jobs", Binary: c.bin, File: filepath.Join(t.TempDir(), "book")}}
	for _, nd := range c.Members {
		r.task.HTTP = append(r.task.HTTP, nd.HTTP)
	}
	var err error
	if r.state, err = share[sharedJobState](r.task.File); err != nil {
		t.Fatal(err)
	}
	r.state.lanes = lanes
	for i := range *flagOnceProcesses {
		r.workers = append(r.workers, r.startWorker(i))
	}

	// Faults are triggered by progress, so their number does not depend on the host's speed.
	began, faults, rounds := time.Now(), r.faults(rnd), max(1, keys/keysOfRound)
	stages := rounds*len(faults) + 1
	for s := 1; s < stages; s++ {
		r.state.open.Store(int64(keys * (s + 1) / stages))
		r.workUntil(keys * s / stages)
		faults[(s-1)%len(faults)]()
	}
	r.workUntil(keys)
	t.Logf("%d processes, %d locks, %d keys in %v; killed (-9): %d workers, and %d times each the leader, a follower, all nodes, and all nodes with all workers",
		len(r.workers), lanes, keys, time.Since(began).Round(time.Second), r.killed, rounds)
	r.crash(r.workers, c.Members...) // so that the checked records come from disk
	r.check(keys)
}

func (r *onceRun) faults(rnd *rand.Rand) []func() {
	return []func(){
		func() { r.crash(nil, r.waitLeader(nil)) },
		func() { r.snapshot(); r.crash(nil, r.Members...) },
		func() {
			var some []*jobProcess
			for _, i := range rnd.Perm(len(r.workers))[:len(r.workers)/5] {
				some = append(some, r.workers[i])
			}
			r.crash(some, r.Others(r.waitLeader(nil))[rnd.IntN(2)])
		},
		func() { r.crash(r.workers, r.Members...) },
	}
}

// snapshot makes the leader take a snapshot, from which it restores its marks at the
// next start. The log is too short to trigger one.
func (r *onceRun) snapshot() {
	testenv.Eventually(r.t, "a snapshot", func() bool {
		_, err := r.operate("snapshot", "save", filepath.Join(r.t.TempDir(), "snapshot"))
		return err == nil
	})
}

// crash kills workers and nodes simultaneously and restarts the nodes.
func (r *onceRun) crash(workers []*jobProcess, nodes ...*node) {
	var wg sync.WaitGroup
	for _, nd := range nodes {
		wg.Go(nd.Kill)
	}
	for _, p := range workers {
		_ = p.proc.Signal(syscall.SIGKILL) // it may have killed itself
	}
	wg.Wait()
	for _, p := range workers {
		testenv.Eventually(r.t, "a worker to exit", p.ended.Load)
	}
	r.start(nodes...)
}

// startWorker starts the worker for a slot.
func (r *onceRun) startWorker(place int) *jobProcess {
	r.task.Number = place
	p := &jobProcess{child: startChild(r.t, r.cluster, r.task)}
	go func() {
		for p.out.Scan() { // only a failing worker prints anything
			_, _ = os.Stderr.WriteString(p.out.Text() + "\n")
		}
		p.ended.Store(true)
	}()
	return p
}

// workUntil replaces killed workers until the given number of keys is complete.
func (r *onceRun) workUntil(keys int) {
	testenv.Eventually(r.t, "more completed keys", func() bool {
		for i, p := range r.workers {
			if !p.ended.Load() {
				continue
			}
			if err := p.wait(); p.proc.Cmd.ProcessState.Sys().(syscall.WaitStatus).Signal() != syscall.SIGKILL {
				r.t.Fatalf("worker %d exited unexpectedly (%v): %s", i, err, p.err)
			}
			r.killed++
			r.workers[i] = r.startWorker(i)
		}
		done := 0
		for key := range r.state.open.Load() {
			if r.state.done[key].Load() {
				done++
			}
		}
		return done >= keys
	})
}
