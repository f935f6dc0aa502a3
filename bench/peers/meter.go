package main

import (
	"context"
	"slices"
	"time"
)

// reading is the state of all counters at one time.
type reading struct {
	at            time.Time
	nodes         map[int]time.Duration
	client        time.Duration
	delayed       int64
	disk          diskStat
	idle, jiffies int64
}

// meter measures the cost of a load.
type meter struct {
	sys       System
	clientPID int
	leader    int
	// Serving the metrics allocates too. The difference between two readings reveals the amount.
	allocsEarlier, allocs float64
	start                 reading
}

// startMeter starts a measurement of the load that the given process generates.
func startMeter(ctx context.Context, s System, clientPID int) *meter {
	m := &meter{sys: s, clientPID: clientPID}
	m.leader, _ = s.Leader(ctx)
	allocations(ctx, s, m.leader) // the first request allocates more than later ones
	m.allocsEarlier = allocations(ctx, s, m.leader)
	m.allocs = allocations(ctx, s, m.leader)
	m.start = m.read()
	return m
}

func (m *meter) read() reading {
	r := reading{nodes: nodeCPU(m.sys), client: cpuTime(m.clientPID), delayed: m.sys.delayedWrites(), disk: readDisk()}
	r.idle, r.jiffies = cpuIdle()
	r.at = time.Now()
	return r
}

// stop returns the figures for the operations with the given latencies.
func (m *meter) stop(ctx context.Context, latencies []time.Duration) Result {
	start, end := m.start, m.read()
	allocs := allocations(ctx, m.sys, m.leader)
	leader := m.leader
	if now, _ := m.sys.Leader(ctx); now != leader {
		leader = -1
	}
	slices.Sort(latencies)
	q := func(p float64) float64 { return 1e3 * milliseconds(quantile(latencies, p)) }
	r := Result{Ops: int64(len(latencies)), Secs: end.at.Sub(start.at).Seconds()}
	n := float64(max(1, r.Ops))
	r.PerSec = float64(r.Ops) / r.Secs
	r.P50us = q(.5)
	r.P99us = q(.99)
	r.P999us = q(.999)
	r.MaxUs = q(1)
	r.RSSMaxKiB = largestRSS(m.sys)
	servers, leaderCPU, followerCPU := cpuByRole(start.nodes, end.nodes, leader)
	client := end.client - start.client
	r.SrvCPUus = float64(servers.Microseconds()) / n
	r.LeaderCPUus = float64(leaderCPU.Microseconds()) / n
	r.FollowerCPUus = float64(followerCPU.Microseconds()) / n
	r.DrvCPUus = float64(client.Microseconds()) / n
	if leader >= 0 && min(m.allocsEarlier, m.allocs, allocs) > 0 {
		r.LeaderAllocs = max(0, allocs-m.allocs-(m.allocs-m.allocsEarlier)) / n
	}
	r.DelayedOp = float64(end.delayed-start.delayed) / n
	jiffies := float64(max(1, end.jiffies-start.jiffies))
	r.BusyPct = 100 * (1 - float64(end.idle-start.idle)/jiffies)
	r.OtherPct = max(0, r.BusyPct-100*float64((servers+client)/(10*time.Millisecond))/jiffies)
	flushes := float64(end.disk.flushes - start.disk.flushes)
	r.WritesOp = float64(end.disk.writes-start.disk.writes) / n
	r.FlushOp = flushes / n
	r.FlushSec = flushes / r.Secs
	return r
}
