//go:build net

package e2e

import (
	"cmp"
	"crypto/rand"
	"flag"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
)

var (
	flagNATSCase   = flag.Bool("net.nats-case", false, "run the selected case of external NATS in this process")
	flagCoordd     = flag.String("net.coordd", "", "`path` of coordd for the health experiment on external NATS")
	flagNATSServer = flag.String("net.nats-server", "", "`path` of nats-server for the health experiment on external NATS")
)

const (
	// locksResume bounds a client's wait for a lock during a fault of NATS, and after an outage.
	locksResume = 5 * time.Second
	// natsOutageTime is long enough for the nodes to notice, and short enough for the default TTL.
	natsOutageTime = 3 * time.Second
)

// TestNetHealthOnExternalNATS runs the health experiment on nats-server processes. The cases mostly
// wait, so they run in parallel, each in a process with its own network.
//
// Holders of every client must keep their locks with the default TTL. The probes, `status`, `check
// cluster`, the stop checks and the series that alerts read must agree. If they promise to tolerate
// a failure, the test kills the leader.
func TestNetHealthOnExternalNATS(t *testing.T) {
	coordd, server := *flagCoordd, *flagNATSServer
	if coordd == "" {
		coordd = grayBinary(t)
	}
	if server == "" {
		server = natsServerBinary(t)
	}
	for _, c := range natsCases() {
		t.Run(c.name(), func(t *testing.T) {
			if *flagNATSCase {
				newNATSExperiment(t, c, coordd, server).run()
				return
			}
			t.Parallel()
			dir := t.TempDir()
			cmd := inNamespaces(dir, "-test.v", "-test.run", regexp.QuoteMeta(t.Name())+"$",
				"-net.nats-case", "-net.agreement", flagAgreement.String(), "-net.coordd", coordd, "-net.nats-server", server)
			p, err := testenv.Launch(cmd, filepath.Join(dir, "output"))
			testenv.Must(t, err)
			<-p.Done()
			t.Log(p.Output())
			if err := p.Wait(); err != nil || !strings.Contains(p.Output(), "--- PASS: "+t.Name()) {
				t.Errorf("the process of the case returned %v, want a passed test", err)
			}
		})
	}
}

// natsExperiment is three nodes and their clients on external NATS.
type natsExperiment struct {
	*grayCluster
	natsCase
	servers []*natsHost // s1 to s3, and then the hub if there is one
	holders *holders
}

func newNATSExperiment(t *testing.T, c natsCase, coordd, server string) *natsExperiment {
	hosts := []string{"s1", "s2", "s3"}
	if c.layout.leaves {
		hosts = append(hosts, hubHost)
	}
	x := &natsExperiment{grayCluster: layOutGrayCluster(t, coordd, 3, hosts...), natsCase: c}
	password := rand.Text()
	passwordFile := filepath.Join(t.TempDir(), "password")
	testenv.Must(t, os.WriteFile(passwordFile, []byte(password), 0o600))
	for _, host := range hosts {
		x.servers = append(x.servers, startNATSHost(t, server, host, natsConfig(x.grayCluster, host, c.layout.leaves, password)))
	}

	// Until all connections exist, the router rejects those that would depart from the layout.
	var placement []cut
	place := func(host string, on *natsHost) {
		for _, s := range x.serversExcept(on) {
			placement = append(placement, cut{from: host, to: s.host, ports: []int{portNATS}, reject: true})
		}
	}
	allURLs := urlsOf(x.servers[:3])
	for _, nd := range x.Members {
		nd.UseExternalNATS(allURLs)
		if c.layout.oneURL {
			nd.UseExternalNATS(x.firstServer(nd).url())
		}
		nd.Unset("--nats-users", "--nats-advertise")
		nd.Configure("--nats-user", "node", "--nats-password-file", passwordFile, "--nats-ca", x.Profile.CA)
		place(nd.Name, x.firstServer(nd))
	}
	if c.target == clientServer {
		place(clientsHost, x.servers[0])
	}
	x.f.cuts(placement...)
	x.start(x.Members...)
	x.holders = startHolders(x.cluster, allURLs, 4, 500*time.Millisecond)
	x.holders.addScripts()
	x.holders.awaitHealthy()
	x.f.cuts()
	return x
}

func (x *natsExperiment) firstServer(nd *node) *natsHost {
	host := cmp.Or(x.layout.shared, fmt.Sprint("s", x.f.index(nd.Name)))
	return x.servers[slices.IndexFunc(x.servers, func(s *natsHost) bool { return s.host == host })]
}

func (x *natsExperiment) serversExcept(other *natsHost) []*natsHost {
	return slices.DeleteFunc(slices.Clone(x.servers), func(s *natsHost) bool { return s == other })
}

func urlsOf(servers []*natsHost) string {
	var urls []string
	for _, s := range servers {
		urls = append(urls, s.url())
	}
	return strings.Join(urls, ",")
}

func (x *natsExperiment) run() {
	faulty := x.faultyServers()
	reconnects := x.reconnects()
	began := time.Now()
	x.t.Logf("the fault begins at %s on %s", began.Format(time.StampMilli), urlsOf(faulty))
	var ends []func()
	for _, s := range faulty {
		ends = append(ends, x.fault.begin(x.grayCluster, s))
	}
	repair := func() {
		for _, end := range ends {
			end()
		}
	}
	phase := "the fault"
	if x.outage {
		x.observeOutage(began.Add(natsOutageTime))
		repair()
		phase = "the recovery"
		began = time.Now()
	}
	pause(x.t.Context(), grayFailureTime)
	x.checkClients(phase, began)
	if now := x.reconnects(); x.fault.effect == sparesNode && now != reconnects {
		x.t.Fatalf("the nodes reconnected %v times, want no reconnect", now-reconnects)
	}
	if !x.outage {
		x.testTolerance(x.expectedHealth(faulty[0]))
		began = time.Now()
		repair()
		x.start(x.Members...)
	}
	x.healthThrough(x.servers).awaitAgreement()
	x.holders.awaitHealthy()
	x.checkClients("the repair", began)
}

func (x *natsExperiment) faultyServers() []*natsHost {
	leader := x.waitLeader(nil)
	return map[natsTarget][]*natsHost{
		leaderServer:   {x.firstServer(leader)},
		followerServer: {x.firstServer(x.Others(leader)[0])},
		clientServer:   x.servers[:1],
		hubServer:      x.servers[3:],
		allServers:     x.servers,
	}[x.target]
}

func (x *natsExperiment) reconnects() (sum float64) {
	const series = "coordd_nats_reconnects_total"
	for _, nd := range x.Members {
		if _, body := nd.Get("/metrics"); !strings.Contains(body, "\n"+series+" ") {
			x.t.Fatalf("GET /metrics on %s returned %.200q, want %s", nd.Name, body, series)
		}
		sum += nd.Metric(series)
	}
	return sum
}

// observeOutage returns at the end of an outage. If the fault disables the nodes, each must report it.
func (x *natsExperiment) observeOutage(end time.Time) {
	reported := make(chan error, len(x.Members))
	for _, nd := range x.Members {
		go func() {
			reported <- testenv.PollFor(time.Until(end), nd.Name+" to report the outage", func() error {
				// Without the hub, nodes may still meet on one leaf.
				if x.fault.effect != disablesNode || x.target == hubServer && !x.layout.oneURL {
					return nil
				}
				if code, _ := nd.Get("/readyz"); code != http.StatusServiceUnavailable {
					return fmt.Errorf("GET /readyz returned %d, want 503", code)
				}
				return nil
			})
		}()
	}
	pause(x.t.Context(), time.Until(end))
	x.t.Cleanup(func() { // a slow response must not prolong the outage
		for range x.Members {
			if err := <-reported; err != nil {
				x.t.Error(err)
			}
		}
	})
}

// checkClients ends the test if a holder has lost its lock or a writer has waited too long.
func (x *natsExperiment) checkClients(phase string, since time.Time) {
	x.t.Helper()
	x.t.Logf("longest stalls during %s: %v", phase, x.holders.stalls(since))
	if stall, lost := x.holders.longestStall(since), x.holders.takeLost(); stall > locksResume || len(lost) > 0 {
		x.t.Fatalf("during %s, writes stalled for %v, and %d locks were lost; want at most %v, and none: %q",
			phase, stall, len(lost), locksResume, lost)
	}
}

// healthThrough expects three healthy nodes, which the operator reaches through the given servers.
func (x *natsExperiment) healthThrough(servers []*natsHost) *healthExperiment {
	for _, nd := range x.Members {
		nd.NATSURL = urlsOf(servers)
	}
	return &healthExperiment{grayCluster: x.grayCluster, healthy: slices.Clone(x.Members)}
}

// expectedHealth returns the state that the nodes must reach while a server is faulty.
func (x *natsExperiment) expectedHealth(faulty *natsHost) *healthExperiment {
	if x.fault.effect == isolatesNode && x.layout.shared == faulty.host {
		return x.healthThrough([]*natsHost{faulty}) // no client needs the other servers
	}
	e := x.healthThrough(x.serversExcept(faulty))
	for _, nd := range x.Members {
		// A leaf node advertises no other server.
		if x.layout.leaves && x.layout.oneURL && x.fault.effect != sparesNode && x.firstServer(nd) == faulty {
			e.fault.problems = []string{"no_nats"}
			e.faulty = nd.Name
			e.healthy = x.Others(nd)
		}
	}
	return e
}

// testTolerance compares all surfaces with the expected health, and kills the leader if they promise
// to tolerate a failure.
func (x *natsExperiment) testTolerance(e *healthExperiment) {
	began := time.Now()
	e.awaitAgreement()
	if e.tolerance() > 0 {
		leader := e.healthyLeader()
		leader.Kill()
		e.noteStopped(leader)
		e.awaitAgreement()
	}
	x.holders.awaitHealthy()
	x.checkClients("the test of the tolerance", began)
}
