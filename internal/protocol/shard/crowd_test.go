//go:build load

package shard_test

import (
	"bytes"
	"fmt"
	"net"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
)

// BenchmarkShardsCrowd measures large groups on one `coordd serve` process with the default
// timeouts. Each worker has its own client. The benchmark logs one line for each change of the group.
func BenchmarkShardsCrowd(b *testing.B) {
	for _, workers := range []int{100, 400, 1000} {
		b.Run(fmt.Sprint("workers=", workers), func(b *testing.B) {
			node := testenv.StartCluster(b, testenv.Binary(b), testenv.Plain(), 1).Members[0]
			c := &crowd{
				group: &group{b: b, url: node.NATSURL, count: 4 * workers, loads: map[string]int{}},
				node:  node,
				stops: make([]func(), workers),
			}
			half := workers / 2
			c.measure("start", workers, c.joiner(0, workers))
			c.measure("idle for 6s", workers, func() { time.Sleep(6 * time.Second) })
			c.measure("one leaves", workers-1, func() { c.stop(0, 1) })
			c.measure("one joins", workers, c.joiner(0, 1))
			c.measure("10 restart in turn", workers, func() {
				for i := range 10 {
					c.stop(i, i+1)
					c.settle(workers-1, time.Now())
					c.joiner(i, i+1)()
					c.settle(workers, time.Now())
				}
			})
			c.measure("half leave", half, func() { c.stop(half, workers) })
			c.measure("half join", workers, c.joiner(half, workers))
			b.ReportMetric(0, "ns/op")
		})
	}
}

type crowd struct {
	*group
	node    *testenv.Member
	stops   []func() // by worker
	traffic traffic
}

// joiner connects the workers in [from, to), and returns a function that starts them together.
func (c *crowd) joiner(from, to int) func() {
	clients := map[int]*client.Client{}
	for i := from; i < to; i++ {
		var err error
		clients[i], err = client.Connect(c.b.Context(), c.url, client.WithNATSOptions(nats.SetCustomDialer(&c.traffic)))
		testenv.Must(c.b, err)
	}
	return func() {
		for i, connected := range clients {
			c.stops[i] = c.run(connected, fmt.Sprintf("orders-consumer-7d9c6b5f48-%05d", i))
		}
	}
}

// stop stops the workers in [from, to) together.
func (c *crowd) stop(from, to int) {
	var stopping sync.WaitGroup
	for _, stop := range c.stops[from:to] {
		stopping.Go(stop)
	}
	stopping.Wait()
}

// measure logs the cost of a change, until the given number of workers share the shards evenly.
func (c *crowd) measure(name string, workers int, change func()) {
	before := c.counters()
	began := time.Now()
	change()
	elapsed := c.settle(workers, began)
	after := c.counters()
	line := fmt.Sprintf("%-18s %6.0f ms", name, elapsed)
	for i, unit := range counterUnits {
		line += fmt.Sprintf(", %.0f %s", after[i]-before[i], unit)
	}
	c.b.Log(line)
}

var counterUnits = []string{
	"requests", "LOCKED", "lists", "rows", "events", "MB", "shard starts", "expired locks",
	"ms node CPU", "ms worker CPU",
}

// counters returns the totals in the order of counterUnits.
func (c *crowd) counters() []float64 {
	_, metrics := testenv.Get(c.node.HTTPURL + "/metrics")
	const requests = "coordd_request_duration_seconds_count"
	return []float64{
		sumOf(metrics, requests, ""),
		sumOf(metrics, requests, `code="LOCKED"`),
		sumOf(metrics, requests, `op="lock.list"`),
		float64(c.traffic.rows.Load()),
		float64(c.traffic.events.Load()),
		float64(c.traffic.bytes.Load()) / 1e6,
		float64(c.granted()),
		sumOf(metrics, "coordd_lock_expirations_total", ""),
		1000 * sumOf(metrics, "process_cpu_seconds_total", ""),
		float64(cpuTime(c.b).Milliseconds()),
	}
}

// sumOf adds the samples of a metric that have a label.
func sumOf(metrics, name, label string) (sum float64) {
	for line := range strings.Lines(metrics) {
		if strings.HasPrefix(line, name) && strings.Contains(line, label) {
			fields := strings.Fields(line)
			value, _ := strconv.ParseFloat(fields[len(fields)-1], 64)
			sum += value
		}
	}
	return sum
}

// traffic is a dialer that counts what the workers receive. The counts omit the few rows and events
// that span two reads.
type traffic struct{ bytes, rows, events atomic.Int64 }

func (t *traffic) Dial(network, address string) (net.Conn, error) {
	c, err := net.Dial(network, address)
	return countedConn{c, t}, err
}

type countedConn struct {
	net.Conn
	traffic *traffic
}

func (c countedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.traffic.bytes.Add(int64(n))
	c.traffic.rows.Add(int64(bytes.Count(p[:n], []byte("/bench/n/")) + bytes.Count(p[:n], []byte("/bench/m/"))))
	c.traffic.events.Add(int64(bytes.Count(p[:n], []byte(".watch."))))
	return n, err
}
