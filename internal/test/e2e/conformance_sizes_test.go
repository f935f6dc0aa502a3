//go:build e2e

package e2e

import (
	"context"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/natstest"
)

var flagSize = flag.Int("conformance.size", 10_000, "the number of locks or tasks in a size scenario")

const (
	maxConnections = 32
	maxThreads     = 32
	maxMiB         = 200
	// nodeMiB is what the young generation of Node.js 26 adds: it has up to 64 MiB instead of 32.
	nodeMiB = 32

	semaphoreLimit = 20
	// beyondDefaultTTL is long enough for a lock without renewals to expire.
	beyondDefaultTTL = 20 * time.Second
	// sizePatience bounds the wait for all acquisitions of a size scenario.
	sizePatience = 10 * time.Minute
)

// TestSizeOfFreeLocks acquires many locks at once, and keeps them while the leader is killed.
func TestSizeOfFreeLocks(t *testing.T) {
	runSizeScenario(t, manyLocksForm,
		holdersAre(*flagSize, "after the acquisitions"), killLeader,
		throughout(beyondDefaultTTL, holdersAre(*flagSize, "after the leader was killed")),
		finishWork, prints("valid"), endsWith("ok"), releasedAll)
}

// TestSizeOfSemaphoreQueue passes many tasks through one semaphore, under an unrelated lock.
func TestSizeOfSemaphoreQueue(t *testing.T) {
	runSizeScenario(t, semaphoreForm,
		passedSemaphore, keepsLockFor(0), finishWork, prints("valid"), endsWith("ok"), holdersAre(0, "after the release"))
}

// runSizeScenario runs the steps once the function has started. Each client has its own cluster, and
// runs alone, because it uses all CPUs.
func runSizeScenario(t *testing.T, form string, steps ...scenarioStep) {
	clients := testedClients(t)
	kinds := []clientKind{goClient, asyncioClient, javaScriptClient}
	if clients.isExternal() {
		kinds = clients.kinds()
	}
	if !clients.has(form) {
		t.Skip("the client lacks the form " + form)
	}
	for _, kind := range kinds {
		t.Run(string(kind), func(t *testing.T) {
			s := newScenarioRun(t, clientScenario{nodes: 3, flags: testenv.ChartTimeouts, secure: true, defaults: true})
			s.python = cachingPython(t)
			a := &actor{kind: kind, form: form, name: form, count: *flagSize, limit: semaphoreLimit}
			began := time.Now()
			stalls := startStallMeter(t, 0)
			s.launch(a)
			peaks := watchUsage(t, a.process.PID())
			s.run([]*actor{a}, prints("ready"), startCall, acquiresAll, works)
			s.run([]*actor{a}, steps...)
			peaks().check(t, clients, kind)
			t.Logf("the machine stalled a thread for %v of %v",
				stalls.between(began, time.Now()).Round(time.Millisecond), time.Since(began).Round(time.Millisecond))
		})
	}
}

var acquiresAll = eachActor(func(s *scenarioRun, a *actor) error {
	began := time.Now()
	err := testenv.PollFor(sizePatience, "the acquisitions", func() error {
		if !a.ended() && len(a.printed("working")) == 0 {
			return fmt.Errorf("the function has not started, want a start after %d grants", a.count)
		}
		return nil
	})
	s.t.Logf("the acquisitions ended after %v", time.Since(began).Round(time.Millisecond))
	return err
})

func killLeader(s *scenarioRun, _ []*actor) { natstest.WaitLeader(s.t, s.cluster.Members).Kill() }

// holdersAre checks the number of holds in the namespace.
func holdersAre(want int, when string) scenarioStep {
	return eachActor(func(s *scenarioRun, _ *actor) error { return s.checkHolders(want, when) })
}

func (s *scenarioRun) checkHolders(want int, when string) error {
	totals := new(coorddv1.TotalsReply)
	err := s.operator.Operator().Ask(s.t.Context(), verb.NamespaceTotals.Name, "", new(coorddv1.TotalsRequest), totals)
	if err == nil && int(totals.GetHolders()) != want {
		return fmt.Errorf("the namespace has %d holders %s, want %d", totals.GetHolders(), when, want)
	}
	return err
}

// releasedAll waits for the releases, which continue in the background after the client's timeout.
var releasedAll = eachActor(func(s *scenarioRun, _ *actor) error {
	if err := testenv.Poll("the releases", func() error { return s.checkHolders(0, "after the release") }); err != nil {
		return err
	}
	if expired := natstest.WaitLeader(s.t, s.cluster.Members).Metric("coordd_lock_expirations_total"); expired != 0 {
		return fmt.Errorf("%v locks expired, want the client to release all", expired)
	}
	return nil
})

// passedSemaphore uses the fencing tokens to count the grants, because each has its own.
var passedSemaphore = eachActor(func(s *scenarioRun, a *actor) error {
	text, err := a.await("peak", 1)
	if err != nil {
		return err
	}
	if peak, err := strconv.Atoi(text); err != nil || peak < 2 || peak > a.limit {
		return fmt.Errorf("up to %s tasks held a permit at once, want between 2 and %d", text, a.limit)
	}
	later, err := s.operator.Lock(s.t.Context(), "later")
	if err != nil {
		return err
	}
	if grants := int(later.Fence()-a.fence) - 1; grants < a.count {
		return fmt.Errorf("the cluster granted %d permits, want at least %d", grants, a.count)
	}
	return later.Unlock(s.t.Context())
})

// usage is the resources of a process.
type usage struct{ connections, threads, mib int }

func (u usage) check(t *testing.T, clients clientSet, kind clientKind) {
	if kind == javaScriptClient {
		clients.Runtime.MiB = max(clients.Runtime.MiB, nodeMiB)
	}
	t.Logf("peaks: %d connections, %d threads, %d MiB", u.connections, u.threads, u.mib)
	for _, resource := range []struct {
		name        string
		peak, limit int
	}{
		{"connections", u.connections, maxConnections},
		{"threads", u.threads, maxThreads + clients.Runtime.Threads},
		{"MiB", u.mib, maxMiB + clients.Runtime.MiB},
	} {
		if resource.peak < 1 || resource.peak > resource.limit {
			t.Errorf("the process used up to %d %s, want between 1 and %d", resource.peak, resource.name, resource.limit)
		}
	}
}

// watchUsage samples a process until the returned function is called, which returns the peaks.
func watchUsage(t *testing.T, pid int) func() usage {
	ctx, stop := context.WithCancel(t.Context())
	var peak usage
	var sampler sync.WaitGroup
	t.Cleanup(sampler.Wait)
	sampler.Go(func() {
		for ; ctx.Err() == nil; pause(ctx, 10*time.Millisecond) {
			now := readUsage(pid)
			peak = usage{max(peak.connections, now.connections), max(peak.threads, now.threads), max(peak.mib, now.mib)}
		}
	})
	return func() usage {
		stop()
		sampler.Wait()
		return peak
	}
}

// readUsage returns zeros for a process that has exited. The kernel itself tracks the peak of memory.
func readUsage(pid int) (u usage) {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	kib := 0
	for line := range strings.Lines(string(status)) {
		_, _ = fmt.Sscanf(line, "Threads: %d", &u.threads) // other lines do not match
		_, _ = fmt.Sscanf(line, "VmHWM: %d", &kib)
	}
	u.mib = (kib + 1023) / 1024
	descriptors, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", pid))
	protocol := make([]byte, 32)
	for _, path := range descriptors {
		if n, err := unix.Getxattr(path, "system.sockprotoname", protocol); err == nil && strings.HasPrefix(string(protocol[:n]), "TCP") {
			u.connections++
		}
	}
	return u
}
