//go:build e2e

package e2e

import (
	"context"
	"flag"
	"fmt"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/e2e/proxy"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
	"github.com/coordd/coordd/pkg/transport"
)

var (
	flagLossyTime  = flag.Duration("lossy.time", 10*time.Second, "duration of the client load on each network path")
	flagLossyKills = flag.Int("lossy.kills", 2, "number of leader kills during that time")
)

// smallShare is the minimum fraction of appends up to 8 KiB that must use datagrams on a lossless
// network.
const smallShare = .95

// peerPath describes the network between the nodes of a run.
type peerPath struct {
	name      string
	transport string
	loss      int  // percentage of packets that the kernel drops
	through   bool // route traffic through proxies
	stream    proxy.Stream
	datagrams proxy.Datagrams
	timeouts  [2]string // election timeouts; empty for the defaults
}

// peerPaths are the variants to compare. Kernel packet loss requires runInNetns.
var peerPaths = []peerPath{
	{name: "tcp", transport: "tcp"},
	{name: "tcp, 5 % of packets lost", transport: "tcp", loss: 5},
	{name: "tcp, proxies: 1 % of chunks corrupted", transport: "tcp", through: true, stream: proxy.Stream{Corrupt: .01}},
	{name: "udp", transport: "udp"},
	{name: "udp, 5 % of packets lost", transport: "udp", loss: 5},
	{name: "udp, proxies: 5 % lost, 5 % duplicated, 20 % reordered, 1 % corrupted", transport: "udp", through: true,
		datagrams: proxy.Datagrams{Lose: .05, Repeat: .05, Overtake: .2, Corrupt: .01}},
	// Use the timeouts that docs/tuning.md recommends for these latencies.
	{name: "tcp, 30 ms round trip", transport: "tcp", through: true, stream: proxy.Stream{Delay: 15 * time.Millisecond}, timeouts: [2]string{"1s", "2s"}},
	{name: "tcp, 200 ms round trip", transport: "tcp", through: true, stream: proxy.Stream{Delay: 100 * time.Millisecond}, timeouts: [2]string{"3s", "6s"}},
}

// TestPeersLossy runs the same workload over each path, kills leaders during the second half, and
// logs the effect on throughput and outage time.
func TestPeersLossy(t *testing.T) {
	if runInNetns(t) {
		return
	}
	canLose := inNetns(t)
	bin := buildBinary(t)
	for _, r := range peerPaths {
		if r.loss > 0 && !canLose {
			fmt.Printf("SKIPPED: %s requires root and nft\n", r.name) // .ci/run reads this line
			continue
		}
		t.Run(r.name, func(t *testing.T) { r.run(t, bin) })
	}
}

func (r peerPath) run(t *testing.T, bin string) {
	c := newClusterWith(t, testenv.Plain(), bin, 3)
	c.useTransport(r.transport)
	if r.timeouts[0] != "" {
		c.Configure("--election-timeout-min", r.timeouts[0], "--election-timeout-max", r.timeouts[1])
	}
	if r.loss > 0 {
		c.dropPackets(r.loss)
	}
	var b *peerProxies
	if r.through {
		b = c.interpose(1, nil, c.Members...)
		b.disturb(r.stream, r.datagrams)
	}
	c.start(c.Members...)
	w := newWorkload(c, locks)
	// High latency causes occasional split votes, each of which costs another timeout.
	if r.timeouts[0] != "" {
		w.options = []client.Option{client.WithTTL(time.Minute)}
	}
	w.during(clients, func(ctx context.Context) {
		pause(ctx, *flagLossyTime/20) // warm-up: sessions open and keys are exchanged
		ops, began, before := w.ops.Load(), time.Now(), c.appends()
		pause(ctx, *flagLossyTime*9/20)
		t.Logf("%.0f locks/s", float64(w.ops.Load()-ops)/time.Since(began).Seconds())
		if r.transport == "udp" {
			before.report(t, c.appends(), !r.through && r.loss == 0)
		}
		for range *flagLossyKills {
			w.do("leaders killed (-9)", func() { c.changeLeader(true) })
			pause(ctx, *flagLossyTime/2/time.Duration(*flagLossyKills))
		}
	})
	w.reportPauses(testenv.Timeout)
	if b != nil {
		t.Logf("proxy faults: %v", b.fired())
	}
}

// appends counts the appends that all nodes have sent, by size class (up to 8 KiB or larger) and
// transport.
type appends map[[2]string]float64

func (c *cluster) appends() appends {
	all := appends{}
	for _, kind := range []string{transport.KindSmallAppend, transport.KindLargeAppend} {
		for _, by := range []string{"udp", "tcp"} {
			for _, nd := range c.Members {
				all[[2]string{kind, by}] += nd.Metric(fmt.Sprintf(`coordd_peer_messages_total{kind=%q,transport=%q}`, kind, by))
			}
		}
	}
	return all
}

// report logs which transport carried the appends since before. On a lossless network, nearly all
// small appends must use datagrams.
func (before appends) report(t *testing.T, now appends, lossless bool) {
	t.Helper()
	since := func(by string) float64 {
		of := [2]string{transport.KindSmallAppend, by}
		return now[of] - before[of]
	}
	share := since("udp") / (since("udp") + since("tcp"))
	t.Logf("appends of 8 KiB or less: %.2f %% by datagrams; all: %v", 100*share, now)
	if lossless && !(share >= smallShare) {
		t.Errorf("%.2f %% of small appends went by datagrams, want %.0f %%", 100*share, 100*smallShare)
	}
}
