//go:build e2e

package e2e

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/natstest"
	"github.com/coordd/coordd/pkg/client"
)

const (
	// The clients have their default settings.
	topologyTTL     = 15 * time.Second
	topologyTimeout = 5 * time.Second

	// topologyFault outlasts a lease, so that a client that stays on a bad node loses its lock.
	topologyFault = topologyTTL + 2*time.Second
	// removedNodeRuns is how long a removed member keeps running. Every holder renews meanwhile.
	removedNodeRuns = topologyTTL / 2

	// actorNiceness keeps the reconnects of all actors from starving the nodes, which would have
	// their own machines.
	actorNiceness = 5

	limitedWait    = 2 * time.Second
	longestOverrun = 2 * time.Second
)

// contenders are the actors of one client and one topology, which share a lock.
type contenders struct {
	title   string
	holder  *actor
	standby *actor // campaigns in a loop
	watcher *actor // observes in a loop; nil for Java, which has no observer
	waiter  *actor // repeats a wait with a limit

	waits   int       // that the waiter has begun
	called  time.Time // the latest wait
	overrun time.Duration
	failed  bool
}

// topologyRun is one cluster that clients reach through every topology at once.
type topologyRun struct {
	*scenarioRun
	site   *topologySite
	stalls *stallMeter
	groups []*contenders
	phase  string
}

// TestTopologies checks that faults of single nodes cost no lock, end no loop and prolong no wait,
// however the clients reach the cluster. Each node is frozen and isolated in turn, so that these
// faults hit the node of every client.
func TestTopologies(t *testing.T) {
	binary := buildBinary(t)
	if runInNetns(t) {
		return
	}
	if !inNetns(t) {
		t.Fatal("failed to create a network namespace: the test needs root, ip and nft")
	}
	r := newTopologyRun(t, binary)
	c := r.site.cluster

	leader := c.waitLeader(nil)
	r.during("leader kill", func() {
		leader.Kill()
		pause(t.Context(), topologyFault)
		r.site.start(leader)
	})
	for _, nd := range r.leaderFirst() {
		r.during("freeze of "+nd.Name, func() {
			testenv.Must(t, nd.Pause())
			pause(t.Context(), topologyFault)
			testenv.Must(t, nd.Resume())
		})
	}
	for _, nd := range r.leaderFirst() {
		r.during("isolation of "+nd.Name, func() {
			r.site.isolate(nd)
			pause(t.Context(), topologyFault)
			r.site.network.cuts()
		})
	}
	for _, nd := range r.leaderFirst() {
		r.during("replacement of "+nd.Name, func() { r.site.replace(nd) })
	}
	r.during("operation on the new members", func() { pause(t.Context(), topologyFault) })
	r.handOver()
}

func newTopologyRun(t *testing.T, binary string) *topologyRun {
	site := newTopologySite(t, binary)
	profile := site.cluster.Profile
	s := &scenarioRun{
		clientScenario: clientScenario{ttl: topologyTTL, wait: time.Hour, timeout: topologyTimeout},
		t:              t, login: *profile, python: cachingPython(t),
	}
	testenv.Must(t, testenv.Poll("the operator's connection", func() (err error) {
		s.operator, err = client.Connect(t.Context(), site.operatorURLs(),
			client.WithNATSOptions(natstest.Options(profile, profile.Operator)...))
		return err
	}))
	t.Cleanup(func() { _ = s.operator.Close() }) // the operator holds no lock

	r := &topologyRun{scenarioRun: s, site: site, stalls: startStallMeter(t, actorNiceness)}
	for _, topology := range site.topologies() {
		for _, kind := range []clientKind{goClient, pythonClient, javaScriptClient, javaClient} {
			r.groups = append(r.groups, r.startContenders(topology, kind))
		}
	}
	r.warmUpWaiters()
	if t.Failed() {
		t.FailNow()
	}
	return r
}

// warmUpWaiters runs one wait without a time check. A JVM loads its classes in its first call, which
// takes a second if all JVMs share two cores.
func (r *topologyRun) warmUpWaiters() {
	r.phase = "warm-up"
	r.eachGroup(r.repeatWait)
	r.eachGroup(func(g *contenders) error {
		return testenv.Poll("the first wait", func() error {
			if ends := g.waiter.ends(); len(ends) != 1 || ends[0].code != coorddv1.CodeWaitTimeout {
				return fmt.Errorf("the calls ended with %+v, want one %s", ends, coorddv1.CodeWaitTimeout)
			}
			return nil
		})
	})
}

func (r *topologyRun) startContenders(via topology, kind clientKind) *contenders {
	start := func(form string, wait time.Duration) *actor {
		a := &actor{
			kind: kind, form: form, name: via.name + "/" + string(kind), wait: wait,
			natsURLs: via.natsURLs, httpURLs: via.httpURLs,
			wrap: append([]string{"nice", "-n", fmt.Sprint(actorNiceness)}, via.wrap...),
		}
		r.launch(a)
		return a
	}
	g := &contenders{
		title:   fmt.Sprintf("%s over %s", kind, via.name),
		holder:  start(lockForm, 0),
		standby: start(electionForm, 0),
		waiter:  start(lockForm, limitedWait),
	}
	r.run([]*actor{g.holder, g.standby, g.waiter}, prints("ready"))
	r.run([]*actor{g.holder}, startCall, works)
	r.run([]*actor{g.standby}, startCall, queueHas(1))
	if kind != javaClient {
		g.watcher = start(observerForm, 0)
		r.run([]*actor{g.watcher}, prints("ready"), startCall, prints("observed"))
	}
	return g
}

func (r *topologyRun) leaderFirst() []*node {
	leader := r.site.cluster.waitLeader(nil)
	return append([]*node{leader}, r.site.cluster.Others(leader)...)
}

// eachGroup runs a check. A group that fails skips the later checks, and the others continue.
func (r *topologyRun) eachGroup(check func(*contenders) error) {
	for _, g := range r.groups {
		if g.failed {
			continue
		}
		if err := check(g); err != nil {
			g.failed = true
			r.t.Errorf("%s, during the %s: %v", g.title, r.phase, err)
		}
	}
}

// during monitors the clients while a fault runs, and until the cluster is healthy again.
func (r *topologyRun) during(phase string, fault func()) {
	r.phase = phase
	began := time.Now()
	ctx, cancel := context.WithCancel(r.t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		for ; ctx.Err() == nil; pause(ctx, 200*time.Millisecond) {
			r.eachGroup((*contenders).checkUndisturbed)
			r.eachGroup(r.repeatWait)
		}
	}()
	func() {
		defer func() { <-done }()
		defer cancel()
		fault()
		r.site.waitReady(r.site.cluster.Members...)
	}()
	r.eachGroup(r.checkHolder)
	r.t.Logf("%s: %v, with stalls of %v", phase,
		time.Since(began).Round(time.Second), r.stalls.between(began, time.Now()).Round(time.Millisecond))
}

func (g *contenders) checkUndisturbed() error {
	switch {
	case len(g.holder.printed("notified")) > 0 || g.holder.ended():
		return fmt.Errorf("the holder lost its lock, want no loss\n%s", g.holder.process.Tail())
	case g.standby.ended():
		return fmt.Errorf("the standby's loop ended, want retries\n%s", g.standby.process.Tail())
	case g.watcher != nil && g.watcher.ended():
		return fmt.Errorf("the observer's loop ended, want retries\n%s", g.watcher.process.Tail())
	case len(g.standby.printed("working")) > 0:
		return errors.New("the standby was elected, want the holder to keep its lock")
	}
	return nil
}

func (r *topologyRun) checkHolder(g *contenders) error {
	holders := r.lockInfo(g.holder).Holders
	if len(holders) != 1 || holders[0].Fence != g.holder.fence {
		return fmt.Errorf("the lock has the holders %+v, want fence %d", holders, g.holder.fence)
	}
	return nil
}

// repeatWait starts the next wait when the previous one has ended.
func (r *topologyRun) repeatWait(g *contenders) error {
	if ended, err := r.checkWait(g); !ended || err != nil {
		return err
	}
	g.waits++
	g.called = time.Now()
	return g.waiter.send("call")
}

// endsOfLimitedWait are the codes of a wait for a lock that stays held.
var endsOfLimitedWait = []string{
	coorddv1.CodeWaitTimeout, coorddv1.CodeNotLeader, coorddv1.CodeTimeout, coorddv1.CodeOutcomeUnknown,
}

// checkWait validates the latest wait. An overrun fails the test, but not the group's other checks.
func (r *topologyRun) checkWait(g *contenders) (ended bool, err error) {
	ends := g.waiter.ends()
	switch {
	case g.waits <= 1: // see warmUpWaiters
		return true, nil
	case len(ends) < g.waits && r.stalls.since(g.called) > topologyFault:
		return false, fmt.Errorf("a wait of %v is still running after %v, want its end", limitedWait, topologyFault)
	case len(ends) < g.waits:
		return false, nil
	}
	end := ends[g.waits-1]
	if !slices.Contains(endsOfLimitedWait, end.code) {
		return true, fmt.Errorf("a wait ended with %s, want one of %q\n%s", end.code, endsOfLimitedWait, g.waiter.process.Tail())
	}
	overrun := end.elapsed - limitedWait
	g.overrun = max(g.overrun, overrun)
	if stalled := r.stalls.between(g.called, g.called.Add(end.elapsed)); overrun-stalled > longestOverrun {
		r.t.Errorf("%s, during the %s: a wait overran its limit by %v, with stalls of %v; want at most %v",
			g.title, r.phase, overrun, stalled, longestOverrun)
	}
	return true, nil
}

// handOver checks that the standbys and the observers still work.
func (r *topologyRun) handOver() {
	r.phase = "handover"
	r.eachGroup(func(g *contenders) (err error) {
		testenv.Eventually(r.t, "the end of the last wait", func() (ended bool) {
			ended, err = r.checkWait(g)
			return ended || err != nil
		})
		r.t.Logf("%s: %d waits, longest overrun %v", g.title, g.waits, g.overrun)
		return err
	})
	r.eachGroup(func(g *contenders) error {
		r.run([]*actor{g.holder}, finishWork, prints("valid"), endsWith("ok"))
		return nil
	})
	r.eachGroup(func(g *contenders) error {
		r.run([]*actor{g.standby}, works)
		if g.watcher == nil {
			return nil
		}
		return testenv.Poll("the observer", func() error {
			if fences := g.watcher.printed("observed"); !slices.Contains(fences, fmt.Sprint(g.standby.fence)) {
				return fmt.Errorf("the observer reported the fences %v, want %d", fences, g.standby.fence)
			}
			return nil
		})
	})
}
