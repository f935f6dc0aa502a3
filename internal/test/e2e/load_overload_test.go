//go:build load

package e2e

import (
	"bufio"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
)

var (
	flagHolders       = flag.Int("load.holders", 10_000, "Go clients that each hold a lock during the overload")
	flagHTTPHolders   = flag.Int("load.http-holders", 500, "HTTP clients that each hold a lock during the overload")
	flagNewcomers     = flag.Int("load.newcomers", 10_000, "Go clients that connect and acquire a lock during the overload")
	flagNewcomersHold = flag.Bool("load.newcomers-hold", false, "newcomers keep their sessions and locks, which doubles the renewals")
	flagCrowdSize     = flag.Int("load.crowd-size", 10_000, "Go clients per process")
	flagDialers       = flag.Int("load.dialers", 1000, "newcomers that connect concurrently")
	flagTTL           = flag.Duration("load.ttl", 15*time.Second, "session TTL of the holders and newcomers")
	flagBusyLoops     = flag.Int("load.busy", 2, "busy loops that compete with the nodes for CPU")
	flagNice          = flag.Int("load.nice", 0, "niceness of the nodes during the overload")
	flagPhase         = flag.Duration("load.phase", 5*time.Minute, "time limit for all holders, and then for all newcomers, to acquire their locks")
	flagBinary        = flag.String("load.binary", "", "coordd binary for the tests with three nodes, in place of a build of the working tree")
)

// holderDialers is the number of holders that connect concurrently.
const holderDialers = 32

// TestLoadOverload checks that holders keep their locks while as many new clients connect, the
// leader is killed, and busy loops compete for the CPU. Each client has its own connection, session
// and lock. Holders share their processes with newcomers, so the clients are overloaded too.
func TestLoadOverload(t *testing.T) {
	c := newClusterWith(t, testenv.Plain(), loadBinary(t), 3)
	c.Configure("--election-timeout-min", flagElection.String(), "--election-timeout-max", (2 * *flagElection).String())
	for _, nd := range c.Members {
		nd.Wrapper = []string{"nice", "-n", fmt.Sprint(*flagNice)}
	}
	c.start(c.Members...)
	for range *flagBusyLoops {
		testenv.Start(t, exec.Command("sh", "-c", "while :; do :; done"))
	}
	o := startOverload(t, c)

	holders := *flagHolders + *flagHTTPHolders
	o.join(crowdOrder{Group: "http", HTTP: true, Count: *flagHTTPHolders, Dialers: holderDialers})
	o.join(crowdOrder{Group: "holder", Count: *flagHolders, Dialers: holderDialers})
	o.await("the holders have their locks", func(r *crowdReport) bool { return len(r.Acquired) >= holders })

	leader := c.waitLeader(nil)
	o.join(crowdOrder{Group: "newcomer", Brief: !*flagNewcomersHold, Count: *flagNewcomers, Dialers: *flagDialers})
	o.await("a tenth of the newcomers have their locks", func(r *crowdReport) bool { return len(r.Acquired) >= holders+*flagNewcomers/10 })
	if now := c.leader(); now != nil {
		leader = now
	}
	leader.Kill()
	t.Logf("killed %s", leader.Name)
	o.await("the newcomers have their locks", func(r *crowdReport) bool { return len(r.Acquired) >= holders+*flagNewcomers })

	// A session that the overload has cut off from the leader expires within one TTL.
	end := time.Now().Add(*flagTTL)
	o.await("one more TTL has passed", func(*crowdReport) bool { return time.Now().After(end) })
	o.checkCluster()
	o.await("the cluster lists every lock", func(*crowdReport) bool { return true }) // reports late losses
}

// overload controls the crowd processes and merges their reports.
type overload struct {
	t      *testing.T
	c      *cluster
	began  time.Time
	crowds []io.Writer

	mu    sync.Mutex
	total crowdReport
}

func startOverload(t *testing.T, c *cluster) *overload {
	o := &overload{t: t, c: c, began: time.Now(), total: newCrowdReport()}
	var readers sync.WaitGroup
	t.Cleanup(readers.Wait)
	for i := range (*flagHolders + *flagNewcomers + *flagCrowdSize - 1) / *flagCrowdSize {
		cfg := crowdConfig{Number: i, URLs: c.NATSURLs(), TTL: *flagTTL}
		for _, nd := range c.Members {
			cfg.HTTP = append(cfg.HTTP, nd.HTTP)
		}
		text, err := json.Marshal(cfg)
		testenv.Must(t, err)
		cmd := exec.Command(os.Args[0], "-test.run=^TestCrowdProcess$", "-load.crowd="+string(text))
		orders, err := cmd.StdinPipe()
		testenv.Must(t, err)
		reports, w, err := os.Pipe()
		testenv.Must(t, err)
		cmd.ExtraFiles = []*os.File{w}
		p, err := testenv.Launch(cmd, filepath.Join(t.TempDir(), "crowd.log"))
		w.Close()
		testenv.Must(t, err)
		t.Cleanup(func() {
			if !p.Running() {
				t.Errorf("crowd %d exited early:\n%s", i, p.Tail())
			}
			p.Kill()
		})
		o.crowds = append(o.crowds, orders)
		readers.Go(func() { o.read(reports) })
	}
	return o
}

// read merges a crowd's reports until the crowd exits.
func (o *overload) read(reports *os.File) {
	defer reports.Close()
	for in := json.NewDecoder(bufio.NewReader(reports)); ; {
		var r crowdReport
		if in.Decode(&r) != nil {
			return
		}
		o.mu.Lock()
		o.total.merge(&r)
		o.mu.Unlock()
	}
}

// join divides an order among the crowds.
func (o *overload) join(all crowdOrder) {
	n := len(o.crowds)
	for i, crowd := range o.crowds {
		part := all
		part.Count, part.Dialers = (all.Count+i)/n, (all.Dialers+n-1)/n
		testenv.Must(o.t, json.NewEncoder(crowd).Encode(part))
	}
}

// await logs the progress until done returns true. The test ends as soon as a client reports a lost
// lock or a failure that is not retryable.
func (o *overload) await(what string, done func(*crowdReport) bool) {
	o.t.Helper()
	const logInterval = 5 * time.Second
	logged := time.Now()
	err := testenv.PollFor(*flagPhase, what, func() error {
		if time.Since(logged) >= logInterval {
			logged = time.Now()
			o.log("waiting")
		}
		o.mu.Lock()
		defer o.mu.Unlock()
		if len(o.total.Failures) > 0 || done(&o.total) {
			return nil
		}
		return fmt.Errorf("%d locks acquired", len(o.total.Acquired))
	})
	o.mu.Lock()
	failed := len(o.total.Failures) > 0
	o.mu.Unlock()
	if err == nil && !failed {
		o.log(what)
		return
	}
	if failed {
		pause(o.t.Context(), logInterval) // to show the extent of the loss
	}
	o.log("failed")
	o.mu.Lock()
	defer o.mu.Unlock()
	testenv.Must(o.t, err)
	o.t.Fatalf("%d failures before %s; the first: %s", len(o.total.Failures), what, o.total.Failures[0])
}

// log reports the state of the clients.
func (o *overload) log(what string) {
	o.t.Helper()
	o.mu.Lock()
	defer o.mu.Unlock()
	r := &o.total
	o.t.Logf("%5.1f s, %s: %d acquired, %d failures, shortest lease left %v, client CPU %.1f s, %v",
		time.Since(o.began).Seconds(), what, len(r.Acquired), len(r.Failures), r.LeaseLeft.Round(time.Millisecond), r.CPU.Seconds(), r.Counts)
	r.LeaseLeft = *flagTTL
}

// checkCluster checks that the cluster lists every lock under the fencing token of its first grant.
func (o *overload) checkCluster() {
	t := o.t
	o.mu.Lock()
	missing := maps.Clone(o.total.Acquired)
	o.mu.Unlock()
	maps.DeleteFunc(missing, func(_ string, fence uint64) bool { return fence == 0 })
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
	defer cancel()
	observer, err := client.Connect(ctx, o.c.NATSURLs(), client.WithTimeout(testenv.Timeout))
	testenv.Must(t, err)
	defer observer.Close()
	for l, err := range observer.ListLocks(ctx, "") {
		testenv.Must(t, err)
		if len(l.Holders) == 1 && l.Holders[0].Fence == missing[l.Name] {
			delete(missing, l.Name)
		}
	}
	for name := range missing {
		t.Fatalf("the cluster has lost %d locks, such as %s", len(missing), name)
	}
	for _, nd := range o.c.Members {
		if nd.PID() != 0 {
			t.Logf("%s: term %.0f, CPU %.1f s, resident %d MiB", nd.Name, nd.Metric("coordd_term"), nd.Metric("process_cpu_seconds_total"), residentMiB(nd))
		}
	}
}
