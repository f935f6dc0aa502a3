//go:build compose

package e2e

import (
	"context"
	"flag"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
)

var (
	flagCompose = flag.Duration("compose.time", time.Minute, "how long to inject container faults; at least one full round is run")
	flagHealthy = flag.Duration("compose.healthy", 15*time.Second, "time limit for all nodes to become healthy")
)

const (
	composeClients = 8
	// composeHeld is how long a container is unavailable: longer than an election and shorter than
	// a session TTL.
	composeHeld = 4 * time.Second
	// composePause is the longest allowed outage for clients.
	composePause = 15 * time.Second
)

// TestCompose starts the three nodes of docker-compose.yml and injects container faults under
// client load from this host.
func TestCompose(t *testing.T) {
	p := newProject(t, "docker-compose.yml")
	begin := time.Now()
	p.compose("up", "-d")
	made := time.Since(begin)
	p.waitHealthy(p.Members...)
	took := time.Since(begin)
	if all := p.docker("ps", "-aq", "--filter", "label=com.docker.compose.project="+p.name); len(all) != len(p.Members) {
		t.Errorf("%d containers were created although the monitoring profile was not enabled", len(all))
	}
	t.Logf("three nodes healthy %v after up, including %v for Docker to create and start them", took.Round(10*time.Millisecond), made.Round(10*time.Millisecond))
	// Docker normally needs three seconds to start the containers. Much longer means that the host
	// is busy.
	if limit := *flagHealthy + max(0, made-5*time.Second); took > limit {
		t.Errorf("the nodes became healthy after %v, want at most %v", took, limit)
	}

	w := newWorkload(p.cluster, composeClients)
	w.pace = 5 * time.Millisecond
	w.during(composeClients, func(ctx context.Context) {
		pause(ctx, time.Second)
		p.breakAll(w, *flagCompose)
		pause(ctx, time.Second)
	})
	w.reportPauses(composePause)

	p.downAndUp()
}

// breakAll injects each fault in turn for d, completing at least one round. At most one node is
// down at a time.
func (p *project) breakAll(w *workload, d time.Duration) {
	p.t.Helper()
	away := func(nd *node, fault, repair func(container string)) {
		id := p.container(nd.Name)
		fault(id)
		pause(p.t.Context(), composeHeld)
		repair(id)
		p.waitReady(nd)
	}
	kill := func(id string) { p.docker("kill", id) }
	start := func(id string) { p.docker("start", id) }
	freeze := func(id string) { p.docker("pause", id) }
	thaw := func(id string) { p.docker("unpause", id) }
	cut := func(id string) { p.docker("network", "disconnect", p.network(), id) }
	for begin := time.Now(); len(w.changes) == 0 || time.Since(begin) < d; {
		for _, f := range []struct {
			what string
			do   func(leader *node, others []*node)
		}{
			{"leader killed", func(l *node, _ []*node) { away(l, kill, start) }},
			{"follower cut off", func(_ *node, o []*node) { away(o[0], cut, p.joinAs(o[0])) }},
			{"leader cut off", func(l *node, _ []*node) { away(l, cut, p.joinAs(l)) }},
			{"follower paused", func(_ *node, o []*node) { away(o[1], freeze, thaw) }},
			{"leader paused", func(l *node, _ []*node) { away(l, freeze, thaw) }},
			{"all replaced, one by one", func(l *node, o []*node) {
				for _, nd := range append(o, l) {
					p.compose("up", "-d", "--no-deps", "--force-recreate", nd.Name)
					p.waitReady(nd)
				}
			}},
		} {
			leader := p.waitLeader(nil)
			w.do(f.what, func() { f.do(leader, p.Others(leader)) })
		}
	}
}

// joinAs reconnects a container to the network under the alias that its peers use.
func (p *project) joinAs(nd *node) func(string) {
	return func(id string) { p.docker("network", "connect", "--alias", nd.Name, p.network(), id) }
}

// downAndUp acquires a lock and an ID, recreates the containers on the same volumes, and checks
// that the state survived. In between, it starts a node of a different cluster on one volume, which
// must fail without modifying the volume.
func (p *project) downAndUp() {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.t.Context(), 10*time.Minute)
	defer cancel()
	c, err := client.Connect(ctx, p.NATSURLs(), client.WithTTL(time.Hour), client.WithTimeout(time.Minute))
	if err != nil {
		p.t.Fatal(err)
	}
	defer c.Close()
	l, err := c.Lock(ctx, "compose/kept")
	if err != nil {
		p.t.Fatal(err)
	}
	before := p.nextNumber()
	p.compose("down")

	ours := p.env
	p.env = append(slices.Clone(ours), "COORDD_CLUSTER=other")
	p.compose("up", "-d", "n1")
	p.waitForLog("n1", `found cluster "coordd", expected "other"`)
	p.compose("down")
	p.env = ours

	begin := time.Now()
	p.compose("up", "-d")
	p.waitHealthy(p.Members...)
	took := time.Since(begin)
	if err := l.Verify(ctx); err != nil {
		p.t.Errorf("the lock did not survive down and up: %v", err)
	}
	if after := p.nextNumber(); after <= before {
		p.t.Errorf("got ID %d after %d", after, before)
	}
	p.t.Logf("down and up: lock and sequence survived, all healthy after %v", took.Round(10*time.Millisecond))
}

// nextNumber allocates an ID from a sequence over plain NATS.
func (p *project) nextNumber() int64 {
	p.t.Helper()
	var reply struct {
		IDs []string `json:"ids"`
	}
	p.request("coord.v1.default.id.next.e2e-ids", `{"count":1,"format":"int"}`, &reply)
	if len(reply.IDs) != 1 {
		p.t.Fatalf("got IDs %q, want exactly one", reply.IDs)
	}
	n, err := strconv.ParseInt(reply.IDs[0], 10, 64)
	if err != nil {
		p.t.Fatal(err)
	}
	return n
}

// waitForLog waits until a service has logged a text.
func (p *project) waitForLog(service, text string) {
	p.t.Helper()
	testenv.Eventually(p.t, service+" to log "+text, func() bool {
		out, err := p.try("logs", "--no-color", service)
		return err == nil && strings.Contains(out, text)
	})
}

// TestComposePortInUse occupies a host port that a node needs.
func TestComposePortInUse(t *testing.T) {
	p := newProject(t, "docker-compose.yml")
	addr := strings.TrimPrefix(p.Members[0].NATSURL, "nats://")
	l, err := net.Listen("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	out, err := p.try("up", "-d", "n1")
	if err == nil || !strings.Contains(out, addr) || !strings.Contains(out, "in use") {
		t.Errorf("got %v, want an error that names the port:\n%s", err, out)
	}
}

// TestComposeExternalNATS runs the nodes with three external NATS servers and kills one of the
// servers.
func TestComposeExternalNATS(t *testing.T) {
	p := newProject(t, "docker-compose.nats.yml")
	begin := time.Now()
	p.compose("up", "-d")
	p.waitHealthy(p.Members...)
	t.Logf("three nodes and three NATS servers healthy %v after up", time.Since(begin).Round(10*time.Millisecond))
	first := p.nextNumber()
	release := newWorkload(p.cluster, 1).holdThrough(1, 1)
	p.docker("kill", p.container("nats-1"))
	if next := p.nextNumber(); next <= first {
		t.Errorf("got ID %d after %d", next, first)
	}
	release()
}

// TestComposeConsoleLinks checks that the URLs to which the console links are the published ports.
func TestComposeConsoleLinks(t *testing.T) {
	for _, file := range []string{"docker-compose.yml", "docker-compose.nats.yml"} {
		p := newProject(t, file)
		p.compose("up", "-d")
		p.waitHealthy(p.Members...)
		testenv.Must(t, testenv.Poll("the published URLs in the status", func() error {
			_, status := testenv.Get("http://" + p.Members[0].HTTP + "/api/v1/status")
			for _, nd := range p.Members {
				if !strings.Contains(status, `"http://`+nd.HTTP+`"`) {
					return fmt.Errorf("%s: %s is missing from %s", file, nd.HTTP, status)
				}
			}
			return nil
		}))
		p.compose("down", "--volumes", "--timeout", "1")
	}
}
