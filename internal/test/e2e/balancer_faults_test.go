//go:build e2e

package e2e

import (
	"bufio"
	"context"
	"flag"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
)

var flagProxyFaults = flag.Int("proxy.faults", 4, "how many times a node is killed or stopped behind each proxy")

const (
	// diskDelay is longer than the interval at which a gateway resends a command, so most commands
	// reach the leader twice.
	diskDelay = 400 * time.Millisecond

	proxiedCallers = 16

	// sessionLinger is how long an empty session may outlive its hold or wait.
	sessionLinger = 10 * time.Second
)

// TestProxyFaults runs HTTP callers through each proxy while every write to the log takes 400 ms
// and nodes are killed. The history must be linearizable, a rejected caller must never hold or
// wait, and no lock or session may remain.
func TestProxyFaults(t *testing.T) {
	for _, config := range plainConfigs {
		t.Run(config.program, func(t *testing.T) { testProxyFaults(t, config) })
	}
}

func testProxyFaults(t *testing.T, config shippedConfig) {
	c := newClusterWith(t, testenv.Plain(), buildBinary(t), 3)
	// A vote takes two delayed writes.
	c.Configure("--election-timeout-min", "2s", "--election-timeout-max", "4s")
	// Preallocates the WAL, at full speed.
	c.start(c.Members...)
	disks := slowDisks{cluster: c, dir: t.TempDir()}
	for _, nd := range c.Members {
		nd.Kill()
	}
	b := startBalancer(t, config, "", c.httpAddrs())
	ctx, cancel := context.WithCancel(t.Context())
	var background sync.WaitGroup
	defer func() { cancel(); background.Wait() }()
	var events atomic.Int64
	b.expectReconnect(t, "/api/v1/events")
	background.Go(func() { b.followEvents(ctx, t, &events) })
	disks.start(c.Members...)

	p := newProxied(c, b)
	blocker := p.holdBlocked()
	background.Go(func() { p.monitor(ctx) })
	load, stopLoad := context.WithCancel(ctx)
	var callers sync.WaitGroup
	defer func() { stopLoad(); callers.Wait() }()
	for id := range proxiedCallers {
		callers.Go(func() { p.call(load, id) })
	}

	for i := range *flagProxyFaults {
		p.waitFor(proxiedCallers / 2)
		victim := c.waitLeader(nil)
		switch i % 4 {
		case 1:
			victim = c.Others(victim)[0]
			victim.Kill()
		case 3:
			victim.Terminate(t)
		default:
			victim.Kill()
		}
		p.rename() // an acquire without a key may have left a hold
		p.waitFor(proxiedCallers / 4)
		disks.start(victim)
	}
	p.calm.Store(true)
	seen := events.Load()
	p.waitFor(proxiedCallers)
	testenv.Must(t, testenv.Poll("each kind of call to occur", p.covered))
	testenv.Eventually(t, "the stream to deliver events after the last fault", func() bool { return events.Load() > seen })
	stopLoad()
	callers.Wait()

	defer func() { // also runs if the leak check fails
		cancel()
		background.Wait()
		p.check()
		disks.check()
	}()
	p.expectNothingLeft(blocker)
}

// slowDisks starts nodes under strace, which delays every positioned write: those to the WAL and to
// the hard-state file.
type slowDisks struct {
	*cluster
	dir    string
	traces []string // one per process
}

func (d *slowDisks) start(nodes ...*node) {
	for _, nd := range nodes {
		trace := filepath.Join(d.dir, fmt.Sprintf("%s-%d", nd.Name, len(d.traces)))
		d.traces = append(d.traces, trace)
		// With -D the node remains the test's child.
		nd.Wrapper = []string{"strace", "-D", "-f", "--seccomp-bpf", "-qq", "-y", "-s0", "-T", "-o", trace, "-e", "signal=none",
			"-e", "trace=pwrite64", "-e", fmt.Sprintf("inject=pwrite64:delay_enter=%d", diskDelay.Microseconds())}
	}
	d.cluster.start(nodes...)
}

// check fails unless every process had delayed writes to its WAL.
func (d *slowDisks) check() {
	delayed := regexp.MustCompile(`/journal>.*\(DELAYED\)`)
	total := 0
	for _, trace := range d.traces {
		text, err := os.ReadFile(trace)
		testenv.Must(d.t, err)
		n := len(delayed.FindAll(text, -1))
		if total += n; n == 0 {
			d.t.Errorf("%s: no write to the WAL was delayed:\n%.1000s", filepath.Base(trace), text)
		}
	}
	d.t.Logf("%d writes to the WAL were delayed by %v", total, diskDelay)
}

// followEvents counts grants like an EventSource: it reconnects when the stream ends, and stops
// permanently on any response that is not a stream.
func (b *balancer) followEvents(ctx context.Context, t *testing.T, grants *atomic.Int64) {
	client, last := &http.Client{Transport: b.client.Transport}, ""
	for ; ctx.Err() == nil; pause(ctx, 200*time.Millisecond) {
		resp, err := client.Do(b.request(ctx, http.MethodGet, "/api/v1/events", "", "Accept", "text/event-stream", "Last-Event-ID", last))
		if err != nil {
			continue
		}
		if resp.StatusCode != http.StatusOK || resp.Header.Get("Content-Type") != "text/event-stream" {
			t.Errorf("an EventSource would stop: %s %v", resp.Status, resp.Header)
		}
		for lines := bufio.NewScanner(resp.Body); lines.Scan(); {
			if id, ok := strings.CutPrefix(lines.Text(), "id: "); ok {
				last = id
			} else if lines.Text() == "event: GRANTED" {
				grants.Add(1)
			}
		}
		resp.Body.Close()
	}
}
