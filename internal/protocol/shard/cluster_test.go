//go:build load

package shard_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
	"github.com/coordd/coordd/pkg/server"
)

// BenchmarkShards measures a group on three nodes with real disks, all in this process. Each
// iteration adds a worker and removes it. The times are medians.
func BenchmarkShards(b *testing.B) {
	for _, size := range []struct {
		shards, workers int
		events          bool
	}{{1024, 10, true}, {1024, 10, false}, {10000, 100, true}} {
		b.Run(fmt.Sprintf("shards=%d/workers=%d/events=%v", size.shards, size.workers, size.events), func(b *testing.B) {
			g := &group{b: b, url: startCluster(b), count: size.shards, events: size.events, loads: map[string]int{}}
			began := time.Now()
			for i := range size.workers {
				g.start(fmt.Sprint("w", i))
			}
			cold := g.settle(size.workers, began)
			loads := g.counts()

			var joins, leaves []float64
			moved := 0
			for b.Loop() {
				before, began := g.granted(), time.Now()
				stop := g.start("extra")
				joins = append(joins, g.settle(size.workers+1, began))
				moved = max(moved, g.granted()-before)
				began = time.Now()
				stop()
				leaves = append(leaves, g.settle(size.workers, began))
			}
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(cold, "start-ms")
			b.ReportMetric(float64(slices.Min(loads)), "fewest")
			b.ReportMetric(float64(slices.Max(loads)), "most")
			b.ReportMetric(float64(moved)/float64(size.shards/(size.workers+1)), "moved/minimum")
			b.ReportMetric(median(joins), "join-ms")
			b.ReportMetric(median(leaves), "leave-ms")
			g.measureIdle(size.workers)
		})
	}
}

// BenchmarkShardsRollingRestart restarts each worker under its name in every iteration. With
// lingering, each shard must start exactly once.
func BenchmarkShardsRollingRestart(b *testing.B) {
	const (
		shards   = 256
		workers  = 8
		downtime = time.Second // between the exit of a worker and the start of its replacement
	)
	for _, linger := range []time.Duration{0, 30 * time.Second} {
		b.Run(fmt.Sprint("linger=", linger), func(b *testing.B) {
			g := &group{b: b, url: startCluster(b), count: shards, events: true, loads: map[string]int{}}
			start := func(i int) func() { return g.start(fmt.Sprint("w", i), client.ShardLinger(linger)) }
			stops := make([]func(), workers)
			for i := range stops {
				stops[i] = start(i)
			}
			g.settle(workers, time.Now())

			var starts, rejoins []float64
			for b.Loop() {
				before := g.granted()
				for i, stop := range stops {
					stop()
					time.Sleep(downtime)
					began := time.Now()
					stops[i] = start(i)
					rejoins = append(rejoins, g.settle(workers, began))
				}
				// Every shard has started at least once, because every worker has stopped.
				started := g.granted() - before
				if linger > 0 && started != shards {
					b.Errorf("the rolling restart started %d shards, want %d", started, shards)
				}
				starts = append(starts, float64(started)/shards)
			}
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(median(starts), "starts/shard")
			b.ReportMetric(median(rejoins), "rejoin-ms")
		})
	}
}

func median(values []float64) float64 { return slices.Sorted(slices.Values(values))[len(values)/2] }

// startCluster starts nodes without TLS and users: deafDialer edits the plaintext stream, and
// measureIdle subscribes to requests, which no user may do. The timeouts are those of the chart.
func startCluster(b *testing.B) (url string) {
	addrs := testenv.Addresses(b, 6)
	var peers []string
	for i := range 3 {
		peers = append(peers, fmt.Sprintf("n%d=%s", i, addrs[i]))
	}
	var nodes []*server.Server
	for i := range 3 {
		s, err := server.Start(b.Context(), server.Config{Name: fmt.Sprint("n", i), DataDir: b.TempDir(), Peers: peers,
			Settings: map[string]string{"nats-listen": addrs[3+i], "election-timeout-min": "1s"}})
		testenv.Must(b, err)
		b.Cleanup(func() { testenv.Must(b, s.Stop(context.Background())) })
		nodes = append(nodes, s)
	}
	for _, s := range nodes {
		testenv.Must(b, s.Ready(b.Context()))
	}
	return strings.Join(addrs[3:6], ",")
}

type group struct {
	b      *testing.B
	url    string
	count  int
	events bool

	mu     sync.Mutex
	loads  map[string]int // running functions by worker
	grants int
}

// start starts a worker with its own connection.
func (g *group) start(name string, shardOpts ...client.ShardOption) (stop func()) {
	var opts []client.Option
	if !g.events {
		opts = append(opts, client.WithNATSOptions(nats.SetCustomDialer(deafDialer{})))
	}
	c, err := client.Connect(g.b.Context(), g.url, opts...)
	testenv.Must(g.b, err)
	return g.run(c, name, shardOpts...)
}

// run starts a worker, which closes c when it exits.
func (g *group) run(c *client.Client, name string, shardOpts ...client.ShardOption) (stop func()) {
	shardOpts = append([]client.ShardOption{client.ShardWorker(name)}, shardOpts...)
	ctx, cancel := context.WithCancel(g.b.Context())
	var running sync.WaitGroup
	running.Go(func() {
		defer c.Close()
		err := c.Shards("bench", g.count, shardOpts...).Run(ctx, func(ctx context.Context, _ int, _ *client.Lock) error {
			g.add(name, 1)
			defer g.add(name, -1)
			<-ctx.Done()
			return nil
		})
		if !errors.Is(err, context.Canceled) {
			g.b.Error(err)
		}
	})
	g.b.Cleanup(running.Wait)
	return func() { cancel(); running.Wait() }
}

func (g *group) add(name string, n int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.grants += max(n, 0)
	if g.loads[name] += n; g.loads[name] == 0 {
		delete(g.loads, name)
	}
}

func (g *group) granted() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.grants
}

func (g *group) counts() []int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.Collect(maps.Values(g.loads))
}

// settle waits until the workers own all shards evenly, and returns the milliseconds since began.
func (g *group) settle(workers int, began time.Time) float64 {
	for ; time.Since(began) < 3*time.Minute; time.Sleep(time.Duration(1+workers/128) * time.Millisecond) {
		loads, total := g.counts(), 0
		for _, n := range loads {
			total += n
		}
		if total == g.count && len(loads) == workers && slices.Max(loads)-slices.Min(loads) <= 1 {
			return time.Since(began).Seconds() * 1000
		}
	}
	g.b.Fatalf("the group did not settle: %d of %d workers run shards: %v", len(g.counts()), workers, g.counts())
	return 0
}

// measureIdle reports the traffic, CPU time and memory of the settled group.
func (g *group) measureIdle(workers int) {
	const period = 15 * time.Second
	nc, err := nats.Connect(g.url)
	testenv.Must(g.b, err)
	defer nc.Close()
	sub, err := nc.SubscribeSync("coord.v1.default.>")
	testenv.Must(g.b, err)
	before, grants := cpuTime(g.b), g.granted()
	time.Sleep(period)
	g.b.ReportMetric(100*float64(cpuTime(g.b)-before)/float64(period), "idle-cpu-%")
	sent := map[string]float64{}
	for pending, _, _ := sub.Pending(); pending > 0; pending-- {
		m, err := sub.NextMsg(time.Second)
		testenv.Must(g.b, err)
		sent[strings.TrimPrefix(m.Subject, "coord.v1.default.")]++
	}
	for verb, n := range sent {
		g.b.ReportMetric(n/float64(workers)/period.Seconds(), verb+"/worker/s")
	}
	if moved := g.granted() - grants; moved > 0 {
		g.b.Errorf("%d shards moved in the settled group", moved)
	}
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	g.b.ReportMetric(float64(m.HeapInuse+m.StackInuse)/(1<<20), "MiB")
}

func cpuTime(b *testing.B) time.Duration {
	var u syscall.Rusage
	testenv.Must(b, syscall.Getrusage(syscall.RUSAGE_SELF, &u))
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// deafDialer drops all transitions and session events, by misspelling their subscriptions.
type deafDialer struct{}

func (deafDialer) Dial(network, address string) (net.Conn, error) {
	c, err := net.Dial(network, address)
	return deafConn{c}, err
}

type deafConn struct{ net.Conn }

func (c deafConn) Write(p []byte) (int, error) {
	p = bytes.ReplaceAll(p, []byte(".watch."), []byte(".xxxxx."))
	return c.Conn.Write(bytes.ReplaceAll(p, []byte(".evt."), []byte(".xxx.")))
}
