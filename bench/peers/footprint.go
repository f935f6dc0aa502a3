package main

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// idleConnectors is the number of idle clients that connect concurrently.
	idleConnectors = 32
	// idleConnectTimeout bounds the connection and acquisition of one idle client.
	idleConnectTimeout = 20 * time.Second
)

// holder is a Client that knows when it has lost a lock.
type holder interface{ holds(lock string) bool }

// measureMemory reports the leader's peak resident memory under a lock load, and its resident
// memory w.Rest after the clients have disconnected.
func (w *worker) measureMemory(ctx context.Context, c cell) (Result, error) {
	leader, err := waitLeader(ctx, w.sys)
	if err != nil {
		return Result{}, err
	}
	r, err := w.measureRate(ctx, cell{Workload: "lock", Count: c.Count}, w.Load)
	if err != nil {
		return r, err
	}
	if now, _ := w.sys.Leader(ctx); now != leader {
		r.Note = "the leader changed under the load; the figures are the first leader's"
	}
	w.send(event{Resting: true})
	time.Sleep(w.Rest)
	return r, w.readMemory(leader, &r)
}

func (w *worker) readMemory(leader int, r *Result) error {
	for node, pid := range w.sys.PIDs() {
		kib := rss(pid)
		switch {
		case kib == 0:
			return fmt.Errorf("node %d has exited", node)
		case node == leader:
			r.LeaderKiB = kib
			r.LeaderPeakKiB = statusKiB(pid, "VmHWM")
		default:
			r.FollowerKiB = max(r.FollowerKiB, kib)
		}
	}
	return nil
}

// idleCost is what the nodes use while their clients only renew. CPU use is in percent of one core.
// The figures by role are zero if the leader changed.
type idleCost struct {
	AllCPUPct       float64 `json:",omitempty"`
	LeaderCPUPct    float64 `json:",omitempty"`
	FollowerCPUPct  float64 `json:",omitempty"`
	FollowerWakeups float64 `json:",omitempty"` // per second
	DiskGBPerDay    float64 `json:",omitempty"` // of an average node
}

// measureIdleCost returns the cost over w.Hold, and the leader at the start of that time.
func (w *worker) measureIdleCost(ctx context.Context) (idleCost, int, error) {
	leader, err := waitLeader(ctx, w.sys)
	if err != nil {
		return idleCost{}, leader, err
	}
	pids := w.sys.PIDs()
	follower := pids[(leader+1)%len(pids)]
	written, woken := writtenBytes(pids), wakeups(follower)
	before, began := nodeCPU(w.sys), time.Now()
	time.Sleep(w.Hold)
	all, ofLeader, ofFollower := cpuByRole(before, nodeCPU(w.sys), leader)
	seconds := time.Since(began).Seconds()
	percent := func(d time.Duration) float64 { return 100 * d.Seconds() / seconds }
	cost := idleCost{
		AllCPUPct:    percent(all),
		DiskGBPerDay: float64(writtenBytes(pids)-written) / float64(len(pids)) / seconds * 86400 / 1e9,
	}
	woken = wakeups(follower) - woken
	if now, _ := w.sys.Leader(ctx); now == leader {
		cost.LeaderCPUPct = percent(ofLeader)
		cost.FollowerCPUPct = percent(ofFollower)
		cost.FollowerWakeups = float64(woken) / seconds
	}
	return cost, leader, nil
}

// setIdleCost adds the figures to a result.
func (r *Result) setIdleCost(idle idleCost) {
	r.idleCost = idle
	if idle.LeaderCPUPct == 0 {
		r.Note += " the leader changed"
	}
}

// measureIdle connects clients that each hold one lock and only renew their sessions. It reports
// their cost over w.Hold, and then the latency of one busy client. In a site cell, the clients also
// work, and the latency is theirs. The clients end with the worker process.
func (w *worker) measureIdle(ctx context.Context, c cell) (Result, error) {
	name := func(i int) string { return fmt.Sprintf("idle%d", i) }
	holders := make([]holder, c.Count)
	var next, failed atomic.Int64
	var firstErr atomic.Value
	var wg sync.WaitGroup
	began := time.Now()
	for range idleConnectors {
		wg.Go(func() {
			for i := int(next.Add(1)) - 1; i < c.Count; i = int(next.Add(1)) - 1 {
				attempt, cancel := context.WithTimeout(ctx, idleConnectTimeout)
				client, err := w.sys.(sessions).newIdleClient(attempt, i%3)
				if err == nil {
					_, err = client.Acquire(attempt, name(i))
				}
				cancel()
				if err == nil {
					holders[i] = client.(holder)
					continue
				}
				firstErr.CompareAndSwap(nil, err.Error())
				if failed.Add(1) > idleConnectors {
					return
				}
			}
		})
	}
	wg.Wait()
	connected := time.Since(began)
	if failed.Load() > idleConnectors {
		return Result{}, fmt.Errorf("%d idle clients failed; first error: %v", failed.Load(), firstErr.Load())
	}

	var site chan Result
	if c.Workload == "site" {
		site = make(chan Result, 1)
		go func() { site <- w.runSite(ctx, holders) }()
	}
	idle, leader, err := w.measureIdleCost(ctx)
	if err != nil {
		return Result{}, err
	}
	var r Result
	if site != nil {
		r = <-site
	} else if r, err = w.measureRate(ctx, cell{Workload: "lock", Count: 1}, w.Duration); err != nil {
		return r, err
	}
	r.ConnectSecs = connected.Seconds()
	r.setIdleCost(idle)
	if n := failed.Load(); n > 0 {
		r.Errs += n
		r.Note += fmt.Sprintf(" first error of an idle client: %v", firstErr.Load())
	}
	for i, h := range holders {
		if h != nil && !h.holds(name(i)) {
			r.Lost++
		}
	}
	return r, w.readMemory(leader, &r)
}
