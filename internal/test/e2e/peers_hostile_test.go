//go:build e2e

package e2e

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport"
)

var (
	flagHostileDatagrams   = flag.Int("hostile.datagrams", 60_000, "how many datagrams the attacker sends")
	flagHostileRate        = flag.Int("hostile.rate", 20_000, "datagrams per second")
	flagHostileConnections = flag.Int("hostile.connections", 1_000, "number of handshakes that the attacker starts and never completes")
	flagHostileCalm        = flag.Duration("hostile.calm", 4*time.Second, "duration of the baseline load before the attack")
)

const (
	// maxGrowth is the allowed growth of a node's memory during an attack, in MiB.
	maxGrowth = 32
	// claims is the number of attempts of each kind of impersonation.
	claims = 10
)

// TestPeersHostileTraffic sends hostile traffic from the same host to the peer ports of a cluster
// under load. The attacker has recorded traffic, a certificate of another cluster and the
// certificate of a removed member.
func TestPeersHostileTraffic(t *testing.T) {
	bin := buildBinary(t)
	for _, kind := range []string{"tcp+tls", "udp+tls"} {
		t.Run(kind, func(t *testing.T) { hostile(t, bin, kind) })
	}
}

func hostile(t *testing.T, bin, kind string) {
	c := newClusterWith(t, testenv.Plain(), bin, 4)
	c.useTransport(kind)
	received := &recording{}
	// n3 has the highest ID of the remaining nodes, so both others dial it for the key exchange.
	c.interpose(1, received, c.Members[2])
	c.start(c.Members...)
	former := c.removeAndKeepCredentials(c.Members[3])
	a := &attacker{t: t, recorded: received, rnd: rand.New(rand.NewPCG(1, 1))}
	for _, i := range []int{2, 0, 1} {
		a.ports = append(a.ports, c.Members[i].Peer)
	}
	w := newWorkload(c, 4*locks)
	w.during(clients, func(ctx context.Context) {
		pause(ctx, *flagHostileCalm/2) // warm-up: sessions open and memory reaches its steady state
		calm := c.memory(func() { pause(ctx, *flagHostileCalm) })
		before := c.rejections()
		var rate float64
		attacked := c.memory(func() { rate = a.runAll(former) })
		t.Logf("%d datagrams at %.0f per second, %d connections", *flagHostileDatagrams, rate, a.opened.Load())
		a.checkCounted(c, strings.HasPrefix(kind, "udp"), before)
		for i, nd := range c.Members {
			t.Logf("memory of %s: %d MiB without an attack, %d MiB under attack", nd.Name, calm[i], attacked[i])
			if attacked[i]-calm[i] > maxGrowth {
				t.Errorf("%s grew by more than %d MiB under attack", nd.Name, maxGrowth)
			}
		}
	})
	if n := a.responses.Load(); n > 0 {
		t.Errorf("nodes sent %d bytes to unknown peers", n)
	}
}

// memory returns each node's peak resident memory, in MiB, while do runs.
func (c *cluster) memory(do func()) []int {
	most := make([]int, len(c.Members))
	ctx, cancel := context.WithCancel(c.t.Context())
	var looking sync.WaitGroup
	looking.Go(func() {
		for ; ctx.Err() == nil; pause(ctx, 200*time.Millisecond) {
			for i, nd := range c.Members {
				most[i] = max(most[i], residentMiB(nd))
			}
		}
	})
	do()
	cancel()
	looking.Wait()
	return most
}

// removeAndKeepCredentials removes a member and returns the credentials that it retains.
func (c *cluster) removeAndKeepCredentials(nd *node) (f removedMember) {
	c.t.Helper()
	c.remove(nd, "--tls-ca", nd.Flag("--node-tls-ca"))
	for file, into := range map[string]*[]byte{"--node-tls-cert": &f.certificate.Cert, "--node-tls-key": &f.certificate.Key} {
		b, err := os.ReadFile(nd.Flag(file))
		if err != nil {
			c.t.Fatal(err)
		}
		*into = b
	}
	var cluster []byte
	f.self = transport.Identity{Member: 1, Name: nd.Name, NameHash: transport.NameHash("e2e"), Transport: nd.Flag("--peer-transport")}
	for _, other := range []int{2, 0, 1} {
		st, err := queryStatus(c.Members[other])
		if err != nil {
			c.t.Fatal(err)
		}
		var id uint64
		if _, err := fmt.Sscanf(st.ID+" "+st.Cluster.ID, "%x %x", &id, &cluster); err != nil {
			c.t.Fatal(err)
		}
		f.members, f.self.Cluster = append(f.members, raft.MemberID(id)), raft.ClusterID(cluster)
	}
	return f
}

// Metric labels for rejected connections and dropped datagrams.
var (
	ofConnections = []transport.Rejection{transport.RejectCluster, transport.RejectMember, transport.RejectFrame, transport.RejectTimeout, transport.RejectTLS}
	ofDatagrams   = []transport.Rejection{transport.RejectDatagram, transport.RejectSession, transport.RejectForged, transport.RejectReplay}
)

// rejections returns the nodes' total rejected connections and dropped datagrams, by kind.
func (c *cluster) rejections() map[transport.Rejection]int {
	all := map[transport.Rejection]int{}
	for _, kind := range slices.Concat(ofConnections, ofDatagrams) {
		for _, nd := range c.Members {
			all[kind] += int(nd.Metric(fmt.Sprintf(`coordd_peer_rejected_total{kind=%q}`, kind)))
		}
	}
	return all
}

// checkCounted checks that, since before, the nodes have counted every hostile connection and, if
// they use UDP, every hostile datagram that reached them. Each kind of rejection must have
// occurred.
func (a *attacker) checkCounted(c *cluster, datagrams bool, before map[transport.Rejection]int) {
	a.t.Helper()
	a.count(c, "connections", ofConnections, before, func() int { return int(a.opened.Load()) })
	if !datagrams {
		return
	}
	lost := 0
	a.count(c, "datagrams", ofDatagrams, before, func() int {
		lost = 0
		for _, port := range a.ports {
			lost += kernelDrops(a.t, port)
		}
		return *flagHostileDatagrams - lost
	})
	a.t.Logf("the kernel dropped %d datagrams", lost)
}

// count waits until the expected number has been counted, because the last packets may still be
// queued, and logs the counts by kind.
func (a *attacker) count(c *cluster, what string, kinds []transport.Rejection, before map[transport.Rejection]int, done func() int) {
	a.t.Helper()
	var sum, want int
	var each []string
	testenv.Eventually(a.t, "all "+what+" to be counted", func() bool {
		now := c.rejections()
		sum, want, each = 0, done(), nil
		for _, k := range kinds {
			sum += now[k] - before[k]
			each = append(each, fmt.Sprintf("%s %d", k, now[k]-before[k]))
		}
		return sum >= want
	})
	a.t.Logf("%d %s, coordd_peer_rejected_total: %s", want, what, strings.Join(each, ", "))
	for _, text := range each {
		if strings.HasSuffix(text, " 0") {
			a.t.Errorf("%s: nothing was counted as %s", what, strings.TrimSuffix(text, " 0"))
		}
	}
}

// kernelDrops returns the number of datagrams dropped because a loopback socket's buffer was full
// (proc(5), /proc/net/udp).
func kernelDrops(t *testing.T, address string) int {
	t.Helper()
	table, err := os.ReadFile("/proc/net/udp")
	if err != nil {
		t.Fatal(err)
	}
	port, err := strconv.Atoi(address[strings.LastIndex(address, ":")+1:])
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(table)) {
		f := strings.Fields(line)
		if len(f) > 12 && f[1] == fmt.Sprintf("0100007F:%04X", port) {
			n, err := strconv.Atoi(f[len(f)-1])
			if err != nil {
				t.Fatal(err)
			}
			return n
		}
	}
	t.Errorf("no socket is bound to %s", address)
	return 0
}
