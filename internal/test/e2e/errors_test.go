//go:build e2e

package e2e

import (
	"regexp"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/e2e/proxy"
	"github.com/coordd/coordd/internal/test/testenv"
)

// parallelFaults limits the clusters that run at a time. They mostly wait, so the limit does not
// depend on the number of CPUs.
const parallelFaults = 5

// errorSuite is what the subtests of TestClientsErrors share.
type errorSuite struct {
	stalls   *stallMeter
	python   pythonRuntime
	starting sync.Mutex // lets one subtest start processes, which leaves CPU time to the timed calls
}

// TestClientsErrors runs the table in clients/testdata/errors.json. Each fault is a subtest with its
// own cluster, and with one actor for each cell, client and form. The test fails if a row and
// column lack a cell for some client, or if a cell does not run.
//
// The test is not parallel, because other tests would disturb its time limits.
func TestClientsErrors(t *testing.T) {
	policy, table := loadErrorPolicy(t)
	clients := testedClients(t)
	cases := slices.DeleteFunc(table.cases(t), func(c *cellCase) bool { return !c.appliesTo(clients) })
	buildBinary(t)
	suite := &errorSuite{stalls: startStallMeter(t, 0), python: cachingPython(t)}

	var subtests sync.WaitGroup
	slots := make(chan struct{}, parallelFaults)
	start := func(name string, test func(*testing.T)) {
		slots <- struct{}{}
		subtests.Go(func() {
			defer func() { <-slots }()
			t.Run(name, test)
		})
	}
	start("idle_standby", func(t *testing.T) { suite.testIdleStandby(t, policy.IdleStandby.RequestsPerSecond) })
	for _, fault := range clientFaults {
		own := slices.DeleteFunc(slices.Clone(cases), func(c *cellCase) bool { return c.cell.Fault != fault.name })
		start(fault.name, func(t *testing.T) {
			if len(own) == 0 && clients.isExternal() {
				t.Skip("no cell of this fault applies to the client")
			}
			defer checkAllRan(t, own)
			suite.newFaultRun(t, fault, table.Faults[fault.name], own).runCases()
		})
	}
	subtests.Wait()
}

func checkAllRan(t *testing.T, cases []*cellCase) {
	skipped := slices.DeleteFunc(slices.Clone(cases), func(c *cellCase) bool { return c.ran })
	if len(cases) == 0 || len(skipped) > 0 {
		t.Errorf("%d of %d cases ran, want all; these did not: %v", len(cases)-len(skipped), len(cases), skipped)
		return
	}
	t.Logf("%d cases ran", len(cases))
}

// requestLine matches the start of an HTTP or NATS request. The clients write that line at once.
var requestLine = regexp.MustCompile(`(?m)^(H?PUB \S+ |[A-Z]+ /\S* HTTP/1\.1\r$)`)

// testIdleStandby counts the requests of candidates that wait behind a leader.
func (suite *errorSuite) testIdleStandby(t *testing.T, perSecond float64) {
	const window = 20 * time.Second
	s := newScenarioRun(t, clientScenario{plain: true, ttl: 15 * time.Second, timeout: 5 * time.Second})
	s.python = suite.python
	node := s.cluster.Members[0]
	var actors []*actor
	requests := map[*actor]*atomic.Int64{}
	form := electionForm
	if !s.clients.has(form) {
		form = lockForm
	}
	for _, kind := range s.clients.kinds() {
		a := &actor{kind: kind, form: form, name: string(kind)}
		count := new(atomic.Int64)
		tap := func(_ string, up bool, data []byte) {
			if up {
				count.Add(int64(len(requestLine.FindAll(data, -1))))
			}
		}
		a.natsURLs = s.login.NATSURL(startFront(t, proxy.Config{Target: node.NATS, Tap: tap}).Addr())
		a.httpURLs = []string{s.login.HTTPURL(startFront(t, proxy.Config{Target: node.HTTP, Tap: tap}).Addr())}
		actors = append(actors, a)
		requests[a] = count
	}
	suite.launch(s, actors)
	s.run(actors, rivalAcquires, startCall, queueHas(1), keepsWaitingFor(2*time.Second))

	began := time.Now()
	for _, count := range requests {
		count.Store(0)
	}
	s.run(actors, keepsWaitingFor(window))
	for _, a := range actors {
		// The first request may be at the very start of the window.
		rate := float64(requests[a].Load()-1) / time.Since(began).Seconds()
		t.Logf("%s: %.2f requests per second", a.kind, rate)
		if rate <= 0 || rate > perSecond {
			t.Errorf("%s: an idle standby sent %.2f requests per second, want above 0 and at most %v", a.kind, rate, perSecond)
		}
	}
	s.run(actors, rivalReleases, works)
}

// launch starts the actors, except those of the CLI, whose start is their call.
func (suite *errorSuite) launch(s *scenarioRun, actors []*actor) {
	suite.starting.Lock()
	defer suite.starting.Unlock()
	for _, a := range actors {
		if a.kind != cliClient {
			s.launch(a)
			prints("ready")(s, []*actor{a})
		}
	}
}

// startFront runs a TCP proxy until the test ends.
func startFront(t *testing.T, config proxy.Config) *proxy.Proxy {
	if config.Listen == "" {
		config.Listen = "127.0.0.1:0"
	}
	p, err := proxy.Start(config)
	testenv.Must(t, err)
	t.Cleanup(func() { testenv.Must(t, p.Close()) })
	return p
}
