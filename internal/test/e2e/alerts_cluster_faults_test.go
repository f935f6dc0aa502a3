//go:build e2e

package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/test/e2e/proxy"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
)

// backgroundLoad runs a few clients throughout the test, and many when a fault needs log entries.
type backgroundLoad struct {
	urls string
	many atomic.Bool
}

func (l *backgroundLoad) run(ctx context.Context) {
	var all sync.WaitGroup
	all.Go(func() { l.lock(ctx) })
	for i := range 40 {
		all.Go(func() { l.draw(ctx, i > 1) })
	}
	all.Wait()
}

// lock repeatedly acquires and releases a lock.
func (l *backgroundLoad) lock(ctx context.Context) {
	c, err := client.Connect(ctx, l.urls)
	if err != nil {
		return // the test ended
	}
	defer c.Close()
	for ctx.Err() == nil {
		if held, err := c.Lock(ctx, "load"); err == nil {
			_ = held.Unlock(ctx) // errors are expected during faults
		}
		pause(ctx, 20*time.Millisecond)
	}
}

// draw allocates IDs, one log entry each. An extra client runs only while l.many is set.
func (l *backgroundLoad) draw(ctx context.Context, extra bool) {
	nc, err := nats.Connect(l.urls, nats.MaxReconnects(-1), nats.RetryOnFailedConnect(true))
	if err != nil {
		return
	}
	defer nc.Close()
	for ctx.Err() == nil {
		if extra && !l.many.Load() {
			pause(ctx, 50*time.Millisecond)
			continue
		}
		asked, cancel := context.WithTimeout(ctx, 2*time.Second)
		_, err := nc.RequestWithContext(asked, "coord.v1.default.id.next.load", []byte(`{"count":1}`))
		cancel()
		if err != nil || !extra {
			pause(ctx, 20*time.Millisecond)
		}
	}
}

// clusterFaults injects faults into the three nodes, one at a time.
type clusterFaults struct {
	w       *alertMonitor
	c       *cluster
	proxies *peerProxies
	load    *backgroundLoad
}

const job = "coordd"

// all injects every fault, except those of the missing alerts.
func (x *clusterFaults) all(missing map[string]string) {
	victim := x.calledNode()
	x.diverge()
	x.delay(victim)
	x.cut(victim)
	x.forget(victim)
	if missing["CoorddCommitsStalled"] == "" {
		x.stall()
	}
	x.freeze()
	x.leaveToStandby(victim)
	x.dropTargets(victim)
	x.w.fault("all nodes are killed", job, func() {
		for _, nd := range x.c.Members {
			nd.Kill()
		}
	}, "CoorddNoMajority")()
}

// diverge sends the command that the first node applies differently. A restart repairs that node,
// because the node has no snapshot yet and replays its log.
func (x *clusterFaults) diverge() {
	x.w.fault("a member applies a command differently", job, x.c.sendDivergingCommand, "CoorddReplicaDiverged")()
	mutant := x.c.Members[0]
	mutant.Terminate(x.c.t)
	mutant.Env = nil
	x.c.start(mutant)
	x.w.waitInactive(job, "CoorddReplicaDiverged")
}

// dropTargets removes scrape targets, as Kubernetes does for pods that are deleted or Pending.
func (x *clusterFaults) dropTargets(victim *node) {
	p := x.w.p
	x.w.fault("service discovery drops one node", job, func() { p.discover(x.c.Others(victim)...) }, "CoorddNodeMissing")()
	x.w.fault("service discovery drops all nodes", job, func() { p.discover() }, "CoorddMetricsAbsent")()
	p.discover(x.c.Members...)
	x.w.waitInactive(job, "CoorddNodeMissing", "CoorddMetricsAbsent")
}

// calledNode returns the node that all others dial, so that all its traffic passes through its
// proxy.
func (x *clusterFaults) calledNode() (victim *node) {
	var st struct {
		Nodes []struct{ Name, ID string }
	}
	testenv.Eventually(x.c.t, "the IDs of all nodes", func() bool {
		out, err := x.c.operate("status", "-o", "json")
		return err == nil && json.Unmarshal(out, &st) == nil && len(st.Nodes) == len(x.c.Members)
	})
	highest := slices.MaxFunc(st.Nodes, func(a, b struct{ Name, ID string }) int { return strings.Compare(a.ID, b.ID) }) // IDs have equal length
	return x.c.Members[slices.IndexFunc(x.c.Members, func(nd *node) bool { return nd.Name == highest.Name })]
}

func (x *clusterFaults) proxyOf(nd *node) *proxy.Proxy {
	return x.proxies.streams[slices.Index(x.c.Members, nd)]
}

// delay raises the round-trip time to a quarter of the minimum election timeout.
func (x *clusterFaults) delay(victim *node) {
	way := x.proxyOf(victim)
	late := proxy.Stream{Delay: 60 * time.Millisecond}
	x.w.fault("traffic to a member is delayed by 60 ms each way", job, func() { way.Set(proxy.Fault{Up: late, Down: late}) }, "CoorddSlowRoundTrips")()
	way.Clear()
}

// cut repeatedly resets a member's connections and then blocks them.
func (x *clusterFaults) cut(victim *node) {
	way := x.proxyOf(victim)
	ctx, flapping := context.WithCancel(x.c.t.Context())
	var done sync.WaitGroup
	fired := x.w.fault("the connections to a member break every half second", job, func() {
		done.Go(func() {
			for ctx.Err() == nil {
				way.Set(proxy.Fault{Refuse: true})
				way.Clear()
				pause(ctx, 500*time.Millisecond)
			}
		})
	}, "CoorddPeerConnectionsFail")
	fired()
	flapping()
	done.Wait()
	fired = x.w.fault("a member is cut off from the others, while clients write", job, func() {
		way.Set(proxy.Fault{Refuse: true})
		x.load.many.Store(true)
	}, "CoorddMemberUnreachable", "CoorddNoFailureTolerance", "CoorddApplyLag")
	fired()
	x.load.many.Store(false)
	way.Clear()
	x.c.waitReady(x.c.Members...)
}

// forget kills a member and restores an older log with a WAL that lacks the newer entries, while no
// peer can resend them.
func (x *clusterFaults) forget(victim *node) {
	t := x.c.t
	log, old := filepath.Join(victim.DataDir, "badger"), filepath.Join(t.TempDir(), "badger")
	wal := filepath.Join(victim.DataDir, "journal")
	victim.Terminate(t)
	before, err := os.ReadFile(wal)
	if err := errors.Join(err, os.CopyFS(old, os.DirFS(log))); err != nil {
		t.Fatal(err)
	}
	x.c.start(victim)
	x.w.fault("a node is killed", job, victim.Kill, "CoorddNodeDown")()
	x.w.fault("a node's log is an old copy, a WAL block is lost, and its peers are unreachable", job, func() {
		x.proxyOf(victim).Set(proxy.Fault{Refuse: true})
		if err := errors.Join(os.RemoveAll(log), os.CopyFS(log, os.DirFS(old)), zeroNewBlock(wal, before), victim.Launch()); err != nil {
			t.Error(err)
		}
	}, "CoorddRecovering")()
	x.proxyOf(victim).Clear()
	x.c.waitReady(x.c.Members...)
}

// zeroNewBlock zeroes the first block of a file that differs from before.
func zeroNewBlock(path string, before []byte) error {
	const block = 4096
	after, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	for at := 0; at < min(len(before), len(after)); at += block {
		if !bytes.Equal(before[at:at+block], after[at:at+block]) {
			clear(after[at : at+block])
			return os.WriteFile(path, after, 0o600)
		}
	}
	return errors.New("nothing was written to " + path)
}

// stall blocks the disk writes of both followers, which keep responding to heartbeats.
func (x *clusterFaults) stall() {
	var heals []func()
	followers := x.c.Others(x.c.waitLeader(nil))
	x.w.waitInactive(job, "CoorddNoFailureTolerance")
	x.w.fault("the disk of one follower stalls", job, func() {
		heals = append(heals, slowDisk(followers[0], x.c.t, 5*time.Minute))
	}, "CoorddNoFailureTolerance")()
	x.w.fault("the disks of both followers stall, while clients write", job, func() {
		heals = append(heals, slowDisk(followers[1], x.c.t, 5*time.Minute))
	}, "CoorddCommitsStalled")()
	for _, heal := range heals {
		heal()
	}
	x.c.waitReady(x.c.Members...)
}

// freeze repeatedly pauses both followers for longer than the leader waits for a quorum.
func (x *clusterFaults) freeze() {
	t := x.c.t
	ctx, cancel := context.WithCancel(t.Context())
	var done sync.WaitGroup
	x.load.many.Store(true)
	x.w.fault("both followers are repeatedly paused for 2 s while clients write", job, func() {
		done.Go(func() {
			for ctx.Err() == nil {
				leader := x.c.leader()
				if leader == nil {
					pause(ctx, 100*time.Millisecond)
					continue
				}
				for _, s := range []syscall.Signal{syscall.SIGSTOP, syscall.SIGCONT} {
					for _, nd := range x.c.Others(leader) {
						_ = nd.Signal(s) // the process is running; nothing here kills it
					}
					pause(ctx, 2*time.Second)
				}
			}
		})
	}, "CoorddLeaderChanges", "CoorddProposalsFail")()
	cancel()
	done.Wait()
	x.load.many.Store(false)
	x.c.waitReady(x.c.Members...)
}

// leaveToStandby makes a standby the only running member with the newest log, until the other
// up-to-date member returns.
func (x *clusterFaults) leaveToStandby(victim *node) {
	t := x.c.t
	others := x.c.Others(victim)
	standby, leader := others[0], others[1]
	if _, err := x.c.operate("member", "standby", standby.Name); err != nil {
		t.Fatal(err)
	}
	testenv.Eventually(t, leader.Name+" to lead", func() bool {
		if x.c.leader() == leader {
			return true
		}
		_, _ = x.c.operate("leader", "transfer", leader.Name) // retried if it fails
		return false
	})
	x.w.fault("a member is cut off, the leader dies, and only a standby has the newest entries", job, func() {
		x.proxyOf(victim).Set(proxy.Fault{Refuse: true})
		applied := standby.Metric("coordd_applied_index")
		testenv.Eventually(t, "writes that the member misses", func() bool { return standby.Metric("coordd_applied_index") > applied+20 })
		leader.Kill()
		x.proxyOf(victim).Clear()
	}, "CoorddNoLeader", "CoorddStandbyHasNewestLog")()
	x.c.start(leader)
	x.c.waitReady(x.c.Members...)
}
