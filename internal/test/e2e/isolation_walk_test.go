//go:build e2e

package e2e

import (
	"cmp"
	"flag"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/gateway"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/test/testenv"
)

var (
	flagIsolationFlood = flag.Duration("isolation.flood", 1500*time.Millisecond,
		"duration of each flood; 0 only validates and measures single requests")
	flagIsolationHeavy = flag.Duration("isolation.heavy", 6*time.Second, "minimum duration of the heaviest floods")
	flagIsolationNodes = flag.Int("isolation.nodes", 1,
		"number of nodes; with several, the tenants connect to a follower")
	flagIsolationCPU      = flag.Int("isolation.millicores", 0, "CPU limit of each node, in place of the chart's request")
	flagIsolationBinary   = flag.String("isolation.binary", "", "coordd binary, in place of a build of the working tree")
	flagIsolationProfiles = flag.String("isolation.profiles", "",
		"existing directory for the leader's CPU and heap profiles of each flood")
)

const (
	maxVictimAcquire = time.Second
	// The Go client leaves a server that is silent for 250 ms. With one node, it has no other server, so
	// it repeats its TLS handshake and login at the flooded one.
	maxVictimReconnect = time.Second

	maxFloodBytes = 32 << 20 // of the requests in flight
	soloRounds    = 5
	drainTimeout  = time.Second // after which a new cluster is faster
)

// TestEndToEndIsolationTableIsComplete keeps TestIsolation in step with the verbs and the routes.
func TestEndToEndIsolationTableIsComplete(t *testing.T) {
	covered := map[string]bool{}
	for _, v := range verb.All() {
		covered[v.Name] = false
	}
	for _, route := range gateway.Routes() {
		covered[strings.Replace(route, gateway.Base, "", 1)] = false
	}
	names := map[string]bool{}
	for _, e := range floodEntries() {
		if _, ok := covered[e.target()]; !ok {
			t.Errorf("the entry %s floods %q, want a verb or a route", e.name(), e.target())
		}
		if names[e.name()] {
			t.Errorf("two entries have the name %s, want different labels", e.name())
		}
		covered[e.target()] = true
		names[e.name()] = true
	}
	for target, ok := range covered {
		if !ok {
			t.Errorf("%s has no entry in floodEntries, want its most expensive valid request", target)
		}
	}
}

// TestIsolation floods a node with each verb and route in turn. Meanwhile another tenant must keep
// its locks, and acquire free locks within a second.
func TestIsolation(t *testing.T) {
	s := newIsolationSite(t)
	var results []*floodResult
	for _, e := range floodEntries() {
		t.Run(e.name(), func(t *testing.T) {
			s.prepare(t, e.fixture)
			s.fixture = nil // until the entry has left the site intact
			result := &floodResult{name: e.name()}
			results = append(results, result)
			defer func() { t.Log(result) }()
			if s.walk(t, &e, result) && !e.consumes {
				s.fixture = e.fixture
			}
		})
	}
	logWorst(t, "most expensive requests", results, func(r *floodResult) time.Duration { return r.cost })
	logWorst(t, "slowest acquires of the other tenant", results,
		func(r *floodResult) time.Duration { return r.victim.acquire() })
}

// floodResult has the measurements of one entry.
type floodResult struct {
	name         string
	cost         time.Duration // the nodes' CPU time for one request without a flood
	floodCPU     time.Duration // includes rejections and the requests that restore state
	callers      int
	served, busy int64
	peakRSS      int
	victim       victimReport
}

func (r *floodResult) String() string {
	ms := func(d time.Duration) float64 { return d.Seconds() * 1000 }
	v := &r.victim
	return fmt.Sprintf("%s: CPU %.2f ms alone, %.2f ms per served; %d callers, %d served, %d BUSY; "+
		"acquire %.0f ms Go, %.0f ms HTTP, %.0f ms with stalls; renewal %.0f ms HTTP; lease left %.0f ms Go; RSS %d MiB%s",
		r.name, ms(r.cost), ms(r.floodCPU)/float64(max(1, r.served)), r.callers, r.served, r.busy,
		ms(v.GoAcquire), ms(v.HTTPAcquire), ms(v.RawAcquire), ms(v.HTTPRenewal), ms(v.GoLeaseLeft), r.peakRSS, v.GoLog)
}

func logWorst(t *testing.T, title string, results []*floodResult, by func(*floodResult) time.Duration) {
	slices.SortStableFunc(results, func(a, b *floodResult) int { return cmp.Compare(by(b), by(a)) })
	text := "the five " + title + ":"
	for _, r := range results[:min(5, len(results))] {
		text += "\n" + r.String()
	}
	t.Log(text)
}

// walk tests one entry, and reports whether the next entry can use the same cluster.
func (s *isolationSite) walk(t *testing.T, e *floodEntry, result *floodResult) (intact bool) {
	commandVictim(t, s.victim, victimReset)
	requestBytes := s.measureAlone(t, e, result)
	drained := true
	if *flagIsolationFlood > 0 {
		result.callers = min(e.callerCount(), maxFloodBytes/max(1, requestBytes))
		drained = s.flood(t, e, result)
	}
	testenv.Must(t, s.checkNodes())
	result.victim = commandVictim(t, s.victim, victimVerify)
	limit := time.Duration(s.slowdown * float64(maxVictimAcquire)).Round(time.Millisecond)
	goLimit := limit
	if *flagIsolationNodes == 1 && strings.Contains(result.victim.GoLog, "trying another server") {
		goLimit += maxVictimReconnect
	}
	if v := &result.victim; v.GoAcquire > goLimit || v.HTTPAcquire > limit {
		t.Errorf("the other tenant acquired a free lock in %v with Go and %v with HTTP, want at most %v and %v",
			v.GoAcquire.Round(time.Millisecond), v.HTTPAcquire.Round(time.Millisecond), goLimit, limit)
	}
	if failures := result.victim.Failures; len(failures) > 0 {
		t.Fatalf("the other tenant had %d failures, first:\n%s", len(failures),
			strings.Join(failures[:min(3, len(failures))], "\n"))
	}
	if !drained {
		return false
	}
	drift := s.readUsage(t) - s.usage
	return max(drift, -drift) <= fixtureDrift
}

// measureAlone validates the entry with one caller, and measures the median cost of its request.
func (s *isolationSite) measureAlone(t *testing.T, e *floodEntry, result *floodResult) (requestBytes int) {
	r := s.newRun(e)
	r.solo = true
	close(r.begin)
	began := time.Now()
	r.start(1, func(c *floodCaller) {
		for ; c.round == 0 || c.round < soloRounds && !e.consumes && time.Since(began) < time.Second/2; c.round++ {
			e.round(c)
		}
	})
	err := r.finish(floodTimeout)
	if len(r.costs) > 0 {
		slices.Sort(r.costs)
		result.cost = r.costs[(len(r.costs)-1)/2]
	}
	if err != nil {
		t.Fatalf("a single caller failed: %v", err)
	}
	testenv.Must(t, s.closeSessions(r))
	if e.slow {
		t.Logf("the cost is extrapolated from 1/%d of the batch", sampleDivisor)
		result.cost *= sampleDivisor
		return r.requestBytes * sampleDivisor
	}
	return r.requestBytes
}

// flood repeats the entry's request under the CPU limit, and reports whether the backlog has drained.
func (s *isolationSite) flood(t *testing.T, e *floodEntry, result *floodResult) (drained bool) {
	duration := *flagIsolationFlood
	if e.heavy {
		duration = max(duration, *flagIsolationHeavy)
	}
	r := s.newRun(e)
	defer r.cancel()
	r.start(result.callers, func(c *floodCaller) {
		for ; ; c.round++ {
			e.round(c)
		}
	})
	ready := make(chan struct{})
	go func() {
		r.ready.Wait()
		close(ready)
	}()
	if err := r.await(testenv.Timeout, ready); err != nil {
		t.Fatalf("failed to prepare %d callers: %v", result.callers, err)
	}
	var profiles sync.WaitGroup
	defer profiles.Wait()
	if *flagIsolationProfiles != "" {
		leader := cmp.Or(s.cluster.leader(), s.entrance)
		profiles.Go(func() {
			s.saveProfile(t, leader, fmt.Sprint("profile?seconds=", max(1, int(duration.Seconds()))), e.name()+".cpu")
		})
		profiles.Go(func() {
			pause(r.ctx, duration/2)
			s.saveProfile(t, leader, "heap", e.name()+".heap")
		})
	}

	s.peakRSS()
	before := s.cpu()
	s.limitCPU(t, s.millicores)
	close(r.begin)
	for end := time.Now().Add(duration); time.Now().Before(end) && s.checkNodes() == nil; pause(r.ctx, cpuPeriod/2) {
		result.peakRSS = max(result.peakRSS, s.peakRSS())
	}
	r.stopped.Store(true)
	if s.checkNodes() == nil { // an acquire behind the backlog must finish under the limit too
		result.victim = commandVictim(t, s.victim, victimSettle)
	}
	s.limitCPU(t, 0)
	drained = r.drain()
	result.floodCPU = max(0, s.cpu()-before)
	result.peakRSS = max(result.peakRSS, s.peakRSS())
	result.served = r.served.Load()
	result.busy = r.busy.Load()

	if r.invalid != nil {
		t.Errorf("the flood was invalid: %v", r.invalid)
	}
	testenv.Must(t, s.checkNodes())
	if result.served == 0 && !e.slow {
		t.Errorf("the node served none of the flood's requests, want at least one")
	}
	if !drained {
		t.Logf("the next entry gets a new cluster, because a backlog remains")
		return false
	}
	s.closeHTTPClients(httpFloodCallers)
	testenv.Must(t, s.closeSessions(r))
	return true
}

// drain waits for the responses to the requests in flight. An idle node ends the wait, because
// streams and dropped requests have no response.
func (r *floodRun) drain() (drained bool) {
	defer func() {
		r.cancel()
		<-r.done
	}()
	began := time.Now()
	done := r.done
	needsResponse := func() bool { return r.served.Load() == 0 && !r.entry.slow }
	for time.Since(began) < drainTimeout || needsResponse() && time.Since(began) < floodTimeout {
		before := r.site.cpu()
		select {
		case <-done:
			if !r.abandoned.Load() {
				return true
			}
			done = nil
			continue
		case <-time.After(2 * cpuPeriod):
		}
		if r.site.cpu()-before < cpuPeriod/5 {
			return true
		}
	}
	return false
}
