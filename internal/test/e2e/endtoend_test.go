//go:build e2e

package e2e

import (
	"context"
	"errors"
	"flag"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
)

var (
	flagDuration = flag.Duration("e2e.duration", 20*time.Second, "duration of the client load")
	flagSeed     = flag.Uint64("e2e.seed", 0, "seed for the faults; 0 picks a random seed")
)

const (
	clients = 16
	locks   = 12
	// longestOutage is the longest time that a fault may keep a free lock from being granted.
	longestOutage = 10 * time.Second
)

// Node faults.
const (
	leaderKilled   = "leaders killed (-9)"
	leaderStopped  = "leaders stopped (SIGSTOP)"
	followerKilled = "followers killed (-9)"
)

// TestEndToEnd kills or pauses a node every few seconds while clients lock, unlock and allocate IDs
// over NATS and HTTP, and other clients use all remaining primitives.
func TestEndToEnd(t *testing.T) { endToEnd(t, buildBinary(t), defaultTransport(t), *flagDuration) }

func endToEnd(t *testing.T, bin, transport string, duration time.Duration) {
	rnd := seeded(t, *flagSeed, "-e2e.seed")
	c := newClusterOn(t, bin, transport)
	c.start(c.Members...)
	w := newWorkload(c, locks)
	ps, hw := newPrimitives(w), newHTTPWork(w)
	w.during(clients, func(ctx context.Context) {
		ctx, cancel := context.WithTimeout(ctx, duration)
		defer cancel()
		var working sync.WaitGroup
		working.Go(func() { ps.run(ctx) })
		working.Go(func() { hw.run(ctx) })
		for pause(ctx, 3*time.Second); ctx.Err() == nil; pause(ctx, 3*time.Second) {
			from := time.Now()
			what, err := c.breakNode(rnd)
			if err != nil {
				t.Fatal(err)
			}
			w.changes = append(w.changes, change{what, from, time.Now()})
		}
		working.Wait()
	})
	w.reportPauses(longestOutage)
	hw.check()
	ps.check()
}

// seeded returns a reproducible random source. A seed of 0 picks a random seed.
func seeded(t *testing.T, seed uint64, flag string) *rand.Rand {
	t.Helper()
	for seed == 0 {
		seed = rand.Uint64()
	}
	t.Logf("seed of the faults: %d (%s)", seed, flag)
	return rand.New(rand.NewPCG(seed, 1))
}

// breakNode kills a node or pauses the leader, and waits for it to recover so that at most one node
// is down at a time.
func (c *cluster) breakNode(rnd *rand.Rand) (what string, err error) {
	leader, victim := c.leader(), c.Members[rnd.IntN(len(c.Members))]
	lasts := time.Duration(rnd.Int64N(int64(3 * time.Second)))
	if leader != nil && rnd.IntN(3) == 0 {
		err = leader.Pause()
		pause(context.Background(), lasts)
		return leaderStopped, errors.Join(err, leader.Resume(), leader.WaitReady())
	}
	if what = followerKilled; victim == leader {
		what = leaderKilled
	}
	victim.Kill()
	pause(context.Background(), lasts/2)
	return what, testenv.Members{victim}.Start()
}

// changeLeader kills the leader or transfers its leadership, and returns the time until another
// node leads.
func (c *cluster) changeLeader(kill bool) time.Duration {
	c.t.Helper()
	old := c.waitLeader(nil)
	begin := time.Now()
	if kill {
		old.Kill()
	} else {
		c.lead(c.Others(old)[0])
	}
	c.waitLeader(old)
	took := time.Since(begin).Round(time.Millisecond)
	if kill {
		c.start(old)
	}
	return took
}

// TestEndToEndHolders checks the guarantees for lock holders and waiters, on one shared cluster.
func TestEndToEndHolders(t *testing.T) {
	t.Parallel()
	c := newCluster(t, buildBinary(t), 3)
	c.start(c.Members...)
	for name, test := range map[string]func(*testing.T, *cluster){"PausedHolder": testPausedHolder, "Fairness": testFairness, "Hammer": testHammer} {
		t.Run(name, func(t *testing.T) { test(t, c) })
	}
}
