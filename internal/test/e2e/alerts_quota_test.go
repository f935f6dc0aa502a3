//go:build e2e

package e2e

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
)

func usesQuotaMetrics(expr string) bool {
	return strings.Contains(expr, "coordd_namespace_") || strings.Contains(expr, "coordd_memory_")
}

// guideQuota returns the arguments of the command with which the guides set the default quota.
func guideQuota(t *testing.T) []string {
	t.Helper()
	pattern := regexp.MustCompile(`quota set '\*' .*`)
	command := pattern.FindString(read(t, "../../../docs/deploy.md"))
	if other := pattern.FindString(read(t, "../../../docs/kubernetes.md")); command == "" || other != command {
		t.Fatalf("the guides set the default quota with %q and %q, want one command", command, other)
	}
	return strings.Fields(strings.ReplaceAll(command, "'", ""))
}

// leak is a tenant that acquires locks as fast as possible, releases none and ignores QUOTA.
type leak struct {
	clients                  []*client.Client
	names, granted, rejected atomic.Int64
}

func (l *leak) start(t *testing.T) (stop func()) {
	const callersPerClient = 64
	metadata := client.Meta(map[string]string{"k": strings.Repeat("x", 4<<10-1)})
	var stopped atomic.Bool
	var callers sync.WaitGroup
	for i := range callersPerClient * len(l.clients) {
		callers.Go(func() {
			for !stopped.Load() {
				_, err := l.clients[i%len(l.clients)].TryLock(t.Context(), fmt.Sprint("leak/", l.names.Add(1)), metadata)
				switch {
				case err == nil:
					l.granted.Add(1)
				case errors.Is(err, client.ErrQuota):
					l.rejected.Add(1)
				case errors.Is(err, client.ErrOutcomeUnknown), errors.Is(err, client.ErrNoLeader): // an overloaded host
				case stopped.CompareAndSwap(false, true):
					t.Errorf("the leaking tenant's TryLock returned %v, want a lock or QUOTA", err)
				}
			}
		})
	}
	return func() {
		stopped.Store(true)
		callers.Wait()
	}
}

// TestAlertsLeakingTenant runs three nodes with 512 MiB each and the guides' default quota.
func TestAlertsLeakingTenant(t *testing.T) {
	const (
		memoryLimit = 512 << 20
		// Rejected requests pass through the log, so their total exceeds the memory limit.
		rejections  = memoryLimit / (4 << 10)
		quotaAlert  = `ALERTS{alertname="CoorddNamespaceNearQuota", alertstate="firing"`
		memoryAlert = `ALERTS{alertname="CoorddMemoryNearLimit", alertstate="firing"}`
	)
	c := newCluster(t, buildBinary(t), 3)
	leaker := c.Profile.AddApp(t, "leaky")
	c.Configure(testenv.ChartTimeouts...)
	for _, nd := range c.Members {
		limitMemory(t, nd, memoryLimit)
		nd.Env = []string{"GOGC=", "GOMEMLIMIT="}
	}
	c.start(c.Members...)
	c.must(c.operate(guideQuota(t)...))
	p := startPrometheus(t, c.Members, nil, jobAlertsFaster)

	neighbor := c.connectTenant(c.Profile.App, testenv.Namespace)
	var held []*client.Lock
	acquire := func() {
		lock, err := neighbor.TryLock(t.Context(), fmt.Sprint("held/", len(held)))
		if err != nil {
			t.Fatalf("the other tenant's TryLock returned %v, want a lock", err)
		}
		held = append(held, lock)
	}
	for range 20 {
		acquire()
	}
	l := new(leak)
	for range 8 {
		l.clients = append(l.clients, c.connectTenant(leaker, "leaky", client.WithTTL(5*time.Minute)))
	}
	began := time.Now()
	report := func(phase string) {
		t.Helper()
		t.Logf("%s after %.0f s: %d locks, %d rejections", phase, time.Since(began).Seconds(),
			l.granted.Load(), l.rejected.Load())
		for _, nd := range c.Members {
			if nd.PID() == 0 {
				t.Fatalf("%s exited with %v, want no restart", nd.Name, nd.Process().Cmd.ProcessState)
			}
			peak := regexp.MustCompile(`VmHWM:\s*(.*)`).FindStringSubmatch(read(t, fmt.Sprintf("/proc/%d/status", nd.PID())))
			t.Logf("%s: live heap %.0f MiB, peak resident %s", nd.Name, nd.Metric("coordd_memory_live_bytes")/(1<<20), peak[1])
		}
		for _, lock := range held {
			if err := errors.Join(lock.Valid(), lock.Verify(t.Context())); err != nil {
				t.Fatalf("Verify of the other tenant's lock %s returned %v, want a held lock", lock.Name(), err)
			}
		}
	}
	defer l.start(t)()

	testenv.Eventually(t, "QUOTA", func() bool { return l.rejected.Load() > 0 })
	p.waitForSeries(quotaAlert + `, quota_namespace="leaky", resource="bytes"}`)
	// The leak lasts for two TTLs, or for up to three on a slow host.
	limit, cancel := context.WithDeadline(t.Context(), began.Add(45*time.Second))
	defer cancel()
	for limit.Err() == nil && (l.rejected.Load() < rejections || time.Since(began) < 30*time.Second) {
		acquire()
		pause(limit, time.Second)
	}
	report("default quota")
	p.waitForSeries(fmt.Sprintf("count(coordd_memory_limit_bytes == %d) == 3", memoryLimit))
	p.waitForSeries(`coordd_namespace_quota_rejections_total{namespace="leaky"} > 0`)
	p.waitForSeries(`coordd_namespace_bytes{namespace="leaky", kind="holds"} > 0`)
	p.waitForSeries(`ALERTS{alertname="CoorddNamespaceRejected", quota_namespace="leaky", cause="quota"}`)
	p.checkQueries(usesQuotaMetrics)
	for _, alert := range []string{memoryAlert, quotaAlert + `, quota_namespace!="leaky"}`} {
		p.waitForNamedAlerts("that are false alarms", "count_over_time("+alert+"[1h])")
	}

	// A quota that is too large for the nodes causes a warning while all of them still run.
	c.must(c.operate("quota", "set", "leaky", "--bytes", "200MiB"))
	p.waitForSeries(`coordd_namespace_usage{namespace="leaky", resource="bytes"} > 190 * 2^20`)
	p.waitForSeries(memoryAlert)
	report("excessive quota")
}
