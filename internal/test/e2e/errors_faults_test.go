//go:build e2e

package e2e

import (
	"bytes"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/test/e2e/proxy"
	"github.com/coordd/coordd/internal/test/testenv"
)

// clientFault implements a fault of clients/testdata/errors.json, which describes it.
type clientFault struct {
	name    string
	cluster clientScenario

	prepare    faultStep // before the actors start
	begin, end faultStep
}

// faultStep may be nil.
type faultStep func(*faultRun)

func (step faultStep) run(r *faultRun) {
	if step != nil {
		step(r)
	}
}

func asFaultStep(step scenarioStep) faultStep {
	return func(r *faultRun) { r.run(plainActors(r.actors), step) }
}

var (
	secured    = clientScenario{secure: true}
	threeNodes = clientScenario{nodes: 3, flags: testenv.ChartTimeouts}
	// A leader sends BUSY only while it has its lease, which must outlast the stalls of a busy machine.
	readable    = clientScenario{plain: true, flags: testenv.ChartTimeouts}
	rateLimited = clientScenario{flags: append([]string{"--namespace-rate", fmt.Sprint(namespaceRate)}, testenv.ChartTimeouts...)}
)

// clientFaults begins with the longest faults, so that the test ends sooner.
var clientFaults = []clientFault{
	{name: "revoked_password", cluster: secured, begin: rejectPassword, end: acceptPassword},
	{name: "frozen", cluster: secured, begin: asFaultStep(freezeFirstNode), end: resumeFirstNode},
	{name: "rate_debt", cluster: rateLimited, prepare: separateNamespaces, begin: overdrawRate},
	{name: "overloaded", cluster: readable, prepare: disguiseRateLimit, begin: exhaustClientRate, end: liftClientRate},
	{name: "late_password", cluster: secured, begin: rejectPassword, end: acceptPassword},
	{name: "frozen_node", cluster: threeNodes, prepare: behindAddresses(1), begin: freezeNodeBehindAddress},
	{name: "removed_node", cluster: threeNodes, prepare: behindAddresses(1), begin: removeNodeBehindAddress},
	{name: "killed", begin: asFaultStep(killAllNodes), end: asFaultStep(startAllNodes)},
	{name: "full_namespace", begin: fillNamespace, end: func(r *faultRun) { r.setQuota(testenv.Namespace, `"reset":true`) }},
	{name: "ingress_404", prepare: behindAddresses(1), begin: serveNotFound, end: serveFirstNode},
	{name: "replaced_cluster", prepare: behindAddresses(2), begin: replaceClusterBy(1), end: startOldCluster},
	{name: "two_other_clusters", prepare: behindAddresses(2), begin: replaceClusterBy(2), end: startOldCluster},
	{name: "expired_session", prepare: behindAddresses(1), begin: expireWaiters},
	{name: "forced_release", begin: releaseWorkingLocks},
	{name: "rate_burst", cluster: rateLimited, prepare: separateNamespaces, begin: (*faultRun).countRejections},
	{name: "wrong_password", cluster: secured, prepare: func(r *faultRun) { r.login.App.Password = "wrong" }},
	{name: "other_namespace", cluster: secured, prepare: useForbiddenNamespace},
	{name: "long_name", prepare: useLongNames},
}

func faultNames() (names []string) {
	for _, fault := range clientFaults {
		names = append(names, fault.name)
	}
	return names
}

func (r *faultRun) postAsOperator(path, body string) {
	if status, text := r.request(r.cluster.Profile.Operator, http.MethodPost, path, body); status != http.StatusOK {
		r.t.Fatalf("POST %s returned %d %s, want 200", path, status, text)
	}
}

func resumeFirstNode(r *faultRun) {
	testenv.Must(r.t, r.cluster.Members[0].Resume())
}

// Logins.

func rejectPassword(r *faultRun) {
	asFaultStep(revokePassword)(r)
	r.awaitLoginStatus(http.StatusUnauthorized)
}

func acceptPassword(r *faultRun) {
	asFaultStep(restorePassword)(r)
	r.awaitLoginStatus(http.StatusOK)
}

func (r *faultRun) awaitLoginStatus(want int) {
	testenv.Must(r.t, testenv.Poll("the reload of the users", func() error {
		if status, text := r.request(r.login.App, http.MethodGet, "/locks/probe", ""); status != want {
			return fmt.Errorf("a read returned %d %s, want %d", status, text, want)
		}
		return nil
	}))
}

func useForbiddenNamespace(r *faultRun) {
	for _, a := range r.actors {
		a.namespace = "forbidden"
	}
}

func useLongNames(r *faultRun) {
	for _, a := range r.actors {
		a.name = strings.Repeat("n", subjects.MaxNameBytes+1)
		a.env = append(a.env, "COORDD_SEQ="+a.name)
	}
}

// Rates and quotas.

const (
	namespaceRate = 2 // requests per second
	rateDebt      = 15 * time.Second
)

func (r *faultRun) restart(flags ...string) {
	node := r.cluster.Members[0]
	node.Kill()
	node.Configure(flags...)
	testenv.Must(r.t, r.cluster.Start())
}

// disguiseRateLimit turns the rejections of a rate limit into those of an overloaded leader, which
// would take tens of thousands of requests.
func disguiseRateLimit(r *faultRun) {
	r.tap = func(_ string, up bool, data []byte) {
		if !up {
			copy(data, bytes.ReplaceAll(data, []byte("rate_limit"), []byte("overloaded"))) // of the same length
		}
	}
	behindAddresses(1)(r)
	r.restart("--nats-advertise", r.fronts[0].nats.Addr()) // NATS clients must not discover the node
}

func liftClientRate(r *faultRun) { r.restart("--client-rate", "0") }

// exhaustClientRate allows each client one request, and has each client send it. The HTTP actors are
// one caller, which the leader counts as two clients: one for holds, and one for the other routes.
func exhaustClientRate(r *faultRun) {
	r.restart("--client-rate", "0.001")
	r.connectUntil(r.actors, func(code string) bool { return code == "BUSY" })
	testenv.Must(r.t, testenv.Poll("the rate limit of the other routes", func() error {
		// Each command of the CLI is a new client. It exceeds its one request by creating the default sequence.
		if status, text := r.request(r.login.App, http.MethodPost, "/ids?seq=probe", ""); status != http.StatusTooManyRequests {
			return fmt.Errorf("POST /ids returned %d %s, want 429", status, text)
		}
		return nil
	}))
}

func (r *faultRun) setQuota(namespace, fields string) {
	r.postAsOperator("/quotas/"+namespace+"?namespace="+namespace, "{"+fields+"}")
}

// separateNamespaces gives each actor its own rate limit and its own metrics.
func separateNamespaces(r *faultRun) {
	r.login.App = r.login.Operator
	for _, a := range r.actors {
		a.namespace = a.name
		r.setQuota(a.namespace, `"sessions":1000`) // only namespaces with a quota have metrics
	}
}

func overdrawRate(r *faultRun) {
	const read = `{"verb":"lock.get","name":"debt"}`
	reads := strings.Repeat(read+",", namespaceRate*int(rateDebt.Seconds()+1)) + read
	r.endsAt = time.Now().Add(rateDebt)
	for _, a := range r.actors {
		testenv.Must(r.t, testenv.Poll("the batch", func() error {
			path := "/batch?namespace=" + a.namespace
			if status, text := r.request(r.login.App, http.MethodPost, path, `{"commands":[`+reads+`]}`); status != http.StatusOK {
				return fmt.Errorf("POST %s returned %d %s, want 200", path, status, text)
			}
			return nil
		}))
	}
	r.countRejections()
}

// rateRejections returns the rejections in a namespace since countRejections.
func (r *faultRun) rateRejections(namespace string) float64 {
	return r.scrapeRejections()[namespace] - r.rejected[namespace]
}

func (r *faultRun) countRejections() { r.rejected = r.scrapeRejections() }

func (r *faultRun) scrapeRejections() map[string]float64 {
	counts := map[string]float64{}
	_, text := r.cluster.Members[0].Get("/metrics")
	for line := range strings.Lines(text) {
		var namespace string
		var count float64
		if _, err := fmt.Sscanf(line, "coordd_namespace_rate_rejections_total{namespace=%q} %g", &namespace, &count); err == nil {
			counts[namespace] = count
		}
	}
	return counts
}

func fillNamespace(r *faultRun) {
	r.setQuota(testenv.Namespace, `"holds":0,"bytes":0`)
	releaseWorkingLocks(r)
}

// Losses.

func releaseWorkingLocks(r *faultRun) { r.run(plainActors(r.inState(stateWorking)), forceLockRelease) }

func expireWaiters(r *faultRun) {
	r.each(r.actors, func(a *caseActor) error { return a.process.Signal(syscall.SIGSTOP) })
	serveFirstNode(r) // a node renews a waiter's place while its connection is open
	r.await(r.actors, casePatience, func(a *caseActor) error {
		if r.lockInfo(a.actor).Waiting > 0 {
			return pending("the suspended client is still in the queue, want its expiry")
		}
		return nil
	})
	r.each(r.actors, func(a *caseActor) error { return a.process.Signal(syscall.SIGCONT) })
}

// Addresses.

// frontAddress is a load balancer that keeps established connections on their node.
type frontAddress struct {
	nats, http *proxy.Proxy
	target     atomic.Pointer[testenv.Node] // of new connections
}

// behindAddresses makes the actors reach the first node through n load balancers.
func behindAddresses(n int) faultStep {
	return func(r *faultRun) {
		var natsURLs []string
		for range n {
			f := new(frontAddress)
			f.target.Store(&r.cluster.Members[0].Node)
			f.nats = startFront(r.t, proxy.Config{Tap: r.tap, Route: func() string { return f.target.Load().NATS }})
			f.http = startFront(r.t, proxy.Config{Tap: r.tap, Route: func() string { return f.target.Load().HTTP }})
			r.fronts = append(r.fronts, f)
			natsURLs = append(natsURLs, r.login.NATSURL(f.nats.Addr()))
			r.httpURLs = append(r.httpURLs, r.login.HTTPURL(f.http.Addr()))
		}
		r.natsURLs = strings.Join(natsURLs, ",")
	}
}

func freezeNodeBehindAddress(r *faultRun) {
	r.fronts[0].target.Store(&r.cluster.Members[1].Node)
	asFaultStep(freezeFirstNode)(r)
}

func removeNodeBehindAddress(r *faultRun) {
	r.fronts[0].target.Store(&r.cluster.Members[1].Node)
	_, err := r.operator.Operator().RemoveMember(r.t.Context(), r.cluster.Members[0].Name)
	testenv.Must(r.t, err)
}

// moveHTTP sends all HTTP connections to a node, including the established ones.
func (f *frontAddress) moveHTTP(to *testenv.Node) {
	f.target.Store(to)
	f.http.Set(proxy.Fault{Refuse: true})
	f.http.Clear()
}

func serveNotFound(r *faultRun) {
	ingress := httptest.NewUnstartedServer(http.NotFoundHandler())
	ingress.Config.ErrorLog = log.New(io.Discard, "", 0) // clients abandon handshakes
	ingress.TLS = serverTLS(r.t, r.cluster.Profile, r.cluster.Members[0].Node)
	if ingress.TLS != nil {
		ingress.StartTLS()
	} else {
		ingress.Start()
	}
	r.t.Cleanup(ingress.Close)
	r.fronts[0].moveHTTP(&testenv.Node{HTTP: ingress.Listener.Addr().String()})
}

func serveFirstNode(r *faultRun) { r.fronts[0].moveHTTP(&r.cluster.Members[0].Node) }

// startOldCluster lets the operator close its session.
func startOldCluster(r *faultRun) { testenv.Must(r.t, r.cluster.Start()) }

// replaceClusterBy kills the cluster, and spreads the addresses over n new ones with the same logins.
func replaceClusterBy(n int) faultStep {
	return func(r *faultRun) {
		var nodes []*testenv.Node
		for range n {
			nodes = append(nodes, &testenv.StartCluster(r.t, r.binary, r.cluster.Profile, 1).Members[0].Node)
		}
		asFaultStep(killAllNodes)(r)
		for i, f := range r.fronts {
			f.target.Store(nodes[i%n])
		}
		for _, a := range r.actors {
			a.rival = nil
		}
		r.began = time.Now()
	}
}
