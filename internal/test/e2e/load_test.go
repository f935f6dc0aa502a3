//go:build load

package e2e

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/test/testenv"
)

var (
	flagConnections = flag.Int("load.connections", 100, "connections that keep sessions alive")
	flagJoined      = flag.Int("load.joined", 1000, "sessions per connection, renewed in one message; at most 1,024")
	flagKeep        = flag.Duration("load.keep", 30*time.Second, "duration of the keepalive measurement")
	flagStorm       = flag.Int("load.storm", 20_000, "sessions that expire simultaneously")
	flagElection    = flag.Duration("load.election", 150*time.Millisecond, "--election-timeout-min of the flooded and overloaded nodes; the maximum is twice that")
	flagLocks       = flag.Int("load.locks", 1_000_000, "locks that are held simultaneously")
	flagRest        = flag.Duration("load.rest", time.Minute, "how long to monitor the node's memory after all locks are released")
)

func loadBinary(t *testing.T) string {
	if *flagBinary != "" {
		return *flagBinary
	}
	return buildBinary(t)
}

// startLoadCluster starts three nodes with the given minimum election timeout. In the session
// tests, the load and other processes can starve a node of CPU for longer than the default allows.
func startLoadCluster(t *testing.T, election time.Duration) *cluster {
	t.Helper()
	c := newClusterWith(t, testenv.Plain(), loadBinary(t), 3)
	c.Configure("--election-timeout-min", election.String(), "--election-timeout-max", (2 * election).String())
	c.start(c.Members...)
	return c
}

// keepMany keeps n sessions alive, with each sessions per connection, until stop is called.
func keepMany(t *testing.T, c *cluster, n, each int) (all []*loadConn, stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	var keepers sync.WaitGroup
	stop = func() { cancel(); keepers.Wait() }
	t.Cleanup(stop)
	for from := 0; from < n; from += each {
		l := dialLoad(t, c)
		l.open(min(each, n-from), loadTTL)
		keepers.Go(func() { l.keepAlive(ctx) })
		all = append(all, l)
	}
	return all, stop
}

// TestLoadJoinedKeepalives keeps a large number of sessions alive over a few connections and
// reports the cost per node.
func TestLoadJoinedKeepalives(t *testing.T) {
	c := startLoadCluster(t, time.Second)
	conns, stop := keepMany(t, c, *flagConnections**flagJoined, *flagJoined)
	figures := func() (renewed int64, of []float64) {
		for _, l := range conns {
			renewed += l.renewed.Load()
		}
		for _, nd := range c.Members {
			of = append(of, nd.Metric("process_cpu_seconds_total"), nd.Metric("coordd_applied_index"))
		}
		return renewed, of
	}
	before, used := figures()
	pause(t.Context(), *flagKeep) // measurement window
	after, now := figures()
	stop()
	took := flagKeep.Seconds()
	t.Logf("%d connections with %d sessions each: %.0f keepalives/s", len(conns), *flagJoined, float64(after-before)/took)
	for i, nd := range c.Members {
		t.Logf("%s: CPU %.0f ms/s, resident %d MiB, %.0f entries/s", nd.Name, 1000*(now[2*i]-used[2*i])/took, residentMiB(nd), (now[2*i+1]-used[2*i+1])/took)
	}
	if after == before {
		t.Error("nothing was renewed in the window")
	}
}

// TestLoadStorm expires a large number of sessions simultaneously, each holding one lock and
// waiting for another, and reports the impact on other clients.
func TestLoadStorm(t *testing.T) {
	c := startLoadCluster(t, time.Second)
	events, n := dialLoad(t, c), *flagStorm
	var expired atomic.Int64
	sub, err := events.nc.Subscribe("coord.v1.default.evt.>", func(m *nats.Msg) {
		if isSessionEnd(m.Data) {
			expired.Add(1)
		}
	})
	if err != nil {
		t.Fatal(err)
	}
	if err := sub.SetPendingLimits(-1, -1); err != nil {
		t.Fatal(err)
	}
	conns, stop := keepMany(t, c, n, 1000)
	for k, l := range conns {
		parallel(len(l.sessions), func(i int) {
			l.batch(l.sessions[i], 1, "lock.acquire", 2, func(own int) (string, proto.Message) {
				return fmt.Sprintf("storm/%d", (1000*k+i+own)%n), &coorddv1.LockAcquireRequest{}
			})
		})
	}
	w := newWorkload(c, 1000)
	w.during(8, func(context.Context) {
		w.waitFor(100)
		calm := time.Now()
		stop() // renews all sessions together one last time
		testenv.Eventually(t, "the first session to expire", func() bool { return expired.Load() > 0 })
		first := time.Now()
		testenv.Eventually(t, fmt.Sprintf("%d expiry events", n), func() bool { return expired.Load() >= int64(n) })
		t.Logf("%d sessions with a lock and a wait each expired in %.2f s", n, time.Since(first).Seconds())
		t.Logf("before: %s", w.latencies(calm, first.Add(-time.Second)))
		// The expiry starts before its first event is published.
		t.Logf("during the expiry: %s", w.latencies(first.Add(-time.Second), time.Now()))
	})
}

// isSessionEnd reports whether an event is a session expiry. It also accepts JSON, because a new
// leader does not know yet which clients use protobuf.
func isSessionEnd(event []byte) bool {
	if strings.HasPrefix(string(event), "{") {
		return strings.Contains(string(event), `"SESSION_EXPIRED"`)
	}
	var e coorddv1.Event
	return proto.Unmarshal(event, &e) == nil && e.Kind == coorddv1.Event_SESSION_EXPIRED
}

// TestLoadManyLocks holds a large number of locks on one node and reports the cost of listing them,
// the cost of a restart and the memory retained after their release.
func TestLoadManyLocks(t *testing.T) {
	c := newClusterWith(t, testenv.Plain(), buildBinary(t), 1)
	c.start(c.Members...)
	nd := c.Members[0]
	const each, joined = 10_000, 1000 // locks per session, commands per message
	l := dialLoad(t, c)
	l.open(*flagLocks/each, time.Hour)
	fences := make([][]uint64, len(l.sessions))
	all := func(first int, verb string, body func(session, i int) proto.Message, result func(session int, raw []byte)) {
		began := time.Now()
		parallel(len(l.sessions), func(s int) {
			for from := 0; from < each; from += joined {
				for _, r := range l.batch(l.sessions[s], uint64(first+from), verb, joined, func(i int) (string, proto.Message) {
					return fmt.Sprintf("orders/%d", s*each+from+i), body(s, from+i)
				}) {
					if r.Error != nil {
						t.Errorf("%s: %v", verb, r.Error)
					}
					result(s, r.Raw)
				}
			}
		})
		if t.Failed() {
			t.FailNow()
		}
		t.Logf("%s of %d locks: %.1f s; the node uses %d MiB", verb, *flagLocks, time.Since(began).Seconds(), residentMiB(nd))
	}
	all(1, "lock.acquire", func(int, int) proto.Message { return &coorddv1.LockAcquireRequest{} }, func(s int, raw []byte) {
		var got coorddv1.LockAcquireReply
		if err := proto.Unmarshal(raw, &got); err != nil {
			t.Error(err)
		}
		fences[s] = append(fences[s], got.Fence)
	})
	for _, format := range []string{"text", "json"} {
		began, list := time.Now(), nameCounter{}
		cmd := exec.CommandContext(t.Context(), c.bin, "lock", "ls", "--nats-url", nd.NATSURL, "-o", format)
		cmd.Stdout = &list
		if err := cmd.Run(); err != nil || list.names != *flagLocks {
			t.Errorf("%s has %d locks, %v", format, list.names, err)
		}
		t.Logf("lock ls -o %s: %.1f s, %d MiB; the node uses %d MiB", format, time.Since(began).Seconds(),
			cmd.ProcessState.SysUsage().(*syscall.Rusage).Maxrss>>10, residentMiB(nd))
	}
	nd.Kill()
	began := time.Now()
	testenv.Must(t, nd.Launch())
	testenv.Eventually(t, "the node to be live", func() bool { code, _ := nd.Get("/livez"); return code == 200 })
	live := time.Since(began)
	c.waitReady(nd)
	t.Logf("killed and restarted: live after %.2f s, ready after %.2f s; %d MiB", live.Seconds(), time.Since(began).Seconds(), residentMiB(nd))
	all(each+1, "lock.release", func(s, i int) proto.Message { return &coorddv1.LockReleaseRequest{Fence: fences[s][i]} }, func(int, []byte) {})
	pause(t.Context(), *flagRest)
	t.Logf("%v later: %d MiB", *flagRest, residentMiB(nd))
}

// nameCounter counts the locks in a listing, in which only lock names contain a slash.
type nameCounter struct{ names int }

func (l *nameCounter) Write(b []byte) (int, error) {
	l.names += bytes.Count(b, []byte("/"))
	return len(b), nil
}
