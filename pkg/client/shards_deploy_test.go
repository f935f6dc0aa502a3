package client

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/shard"
)

// The tests of this file run in virtual time.

// drainFor returns a function that needs d to stop, unless its lock is lost.
func drainFor(d time.Duration) shardFunc {
	return func(ctx context.Context, _ int, l *Lock) error {
		<-ctx.Done()
		select {
		case <-time.After(d):
		case <-l.Context().Done():
		}
		return l.Valid()
	}
}

func TestShardsReplacementWaitsForDrain(t *testing.T) {
	for _, linger := range []time.Duration{0, 5 * time.Second} {
		bubble(t, func(t *testing.T) {
			g := newShardGroup(t, newWatchRig(t), 2)
			old, log := g.startLogged("a", drainFor(4*shardTTL), ShardDrain(time.Minute), ShardLinger(linger))
			g.settle(1, time.Second)
			old.cancel()
			g.start("a", nil)
			g.expectLoads(4*shardTTL-time.Second, nil)
			g.settle(1, 2*time.Second)
			if text := log.String(); text != "" {
				t.Errorf("the draining worker logged %q, want no warning", text)
			}
		})
	}
}

func TestShardsPartitionEndsDrain(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := newShardGroup(t, newWatchRig(t), 2)
		a, log := g.startLogged("a", drainFor(time.Hour), ShardDrain(time.Hour))
		g.settle(1, time.Second)
		a.cancel()
		g.start("b", nil)
		g.expectLoads(2*shardTTL, nil)
		check(t, g.rig.Silence())
		_ = a.failure(t, shardTTL+time.Second)
		log.expect(t, "failed while stopping")
		check(t, g.rig.Listen())
		g.settle(1, shardTTL)
	})
}

func TestShardsRespectUnequalCaps(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := newShardGroup(t, newWatchRig(t), 12)
		g.start("a", nil, ShardCap(2))
		g.start("b", nil, ShardCap(7))
		g.expectLoads(time.Second, map[string]int{"a": 2, "b": 7})
		g.start("c", nil)
		g.expectLoads(time.Second, map[string]int{"a": 2, "b": 5, "c": 5})
	})
}

func TestShardsUseFrozenAssignmentBesideOlderWorker(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := newShardGroup(t, newWatchRig(t), 12)
		c := g.rig.connect(t)
		older, err := c.Lock(t.Context(), "shards/g/n/0")
		check(t, err)
		_, log := g.startLogged("a", nil, ShardCap(2))
		g.expectLoads(time.Second, map[string]int{"a": 6})
		log.expect(t, "cap does not apply")
		shards := g.info(c).Shards
		for n, slot := range shard.Assign(12, []int{0, 1}) {
			if slot == 1 && shards[n].Owner != "a" {
				t.Errorf("shard %d has owner %q, want a", n, shards[n].Owner)
			}
		}
		check(t, older.Unlock(t.Context()))
		g.expectLoads(2*resyncInterval, map[string]int{"a": 2})
	})
}

func TestShardsLingeringRestartMovesNothing(t *testing.T) {
	bubble(t, func(t *testing.T) {
		const linger = 10 * time.Second
		g := newShardGroup(t, newWatchRig(t), 12)
		a := g.start("a", nil, ShardLinger(linger))
		g.start("b", nil)
		g.settle(2, time.Second)
		g.takeGrants()
		// The first replacement stops again before its predecessor's slot expires.
		for _, uptime := range []time.Duration{time.Second, 2 * linger} {
			_ = a.stop()
			check(t, a.c.Close())
			g.expectLoads(linger-2*time.Second, map[string]int{"b": 6})
			a = g.start("a", nil, ShardLinger(linger))
			g.expectLoads(uptime, map[string]int{"a": 6, "b": 6})
			if got := g.takeGrants(); got != 6 {
				t.Errorf("the restart started %d shards, want 6", got)
			}
		}
		_ = a.stop()
		g.expectLoads(linger+time.Second, map[string]int{"b": 12})
	})
}

func TestShardsRejoiningWorkerWaitsOnMismatch(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := newShardGroup(t, newWatchRig(t), 2)
		a := g.start("a", nil)
		g.settle(1, time.Second)
		other, err := a.c.Lock(t.Context(), "shards/g/m/other", Meta(map[string]string{shard.CountKey: "3"}))
		check(t, err)
		g.rig.force(t, "shards/g/m/a", inspectLock(t, a.c, "shards/g/m/a").GetHolders()[0].GetFence(), "test", false)
		g.expectLoads(20*time.Second, nil)
		check(t, other.Unlock(t.Context()))
		g.settle(1, 3*time.Second)
	})
}

func TestShardsRunWithoutReports(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := newShardGroup(t, newWatchRig(t), 4)
		g.rig.Script(func(m Message) Fate { return Fate{DropRequest: m.Verb == "shard.report"} })
		a := g.start("a", nil)
		g.settle(1, 12*time.Second)
		g.rig.Script(func(Message) Fate { return Fate{} })
		g.expectLoads(time.Minute, map[string]int{"a": 4})
		if reports := g.info(a.c).Reports; len(reports) != 1 {
			t.Errorf("ShardsInfo returned reports %+v, want one", reports)
		}
	})
}

func TestShardsTellDuplicateFromReplacementWhenReportsAreDenied(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := newShardGroup(t, newWatchRig(t), 2)
		g.rig.Script(func(m Message) Fate {
			if m.Verb == "shard.report" {
				return Fate{Refuse: coorddv1.CodeDenied}
			}
			return Fate{}
		})
		old, log := g.startLogged("a", drainFor(4*shardTTL))
		g.settle(1, 300*time.Millisecond)
		time.Sleep(90 * time.Second)
		log.expect(t, "continuing without reports")
		if got := len(g.rig.Seen("shard.report")); got != 2 {
			t.Errorf("the worker sent %d reports in 90 s, want 2", got)
		}
		duplicate, duplicateLog := g.startLogged("a", nil)
		if err := duplicate.failure(t, 2*shardTTL); codeOf(err) != coorddv1.CodeLocked {
			t.Errorf("Run with a duplicate name returned %v, want LOCKED", err)
		}
		if text := duplicateLog.String(); strings.Contains(text, "continuing without reports") {
			t.Errorf("the rejected worker logged %q, want no warning about its reports", text)
		}
		old.cancel()
		g.start("a", nil)
		g.settle(1, 5*shardTTL)
	})
}

func TestShardsDrainingCountsAgainstCap(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := newShardGroup(t, newWatchRig(t), 12)
		var calls atomic.Int32
		g.start("a", func(ctx context.Context, n int, l *Lock) error {
			defer calls.Add(-1)
			if got := calls.Add(1); got > 4 {
				t.Errorf("the worker runs %d calls, want at most 4", got)
			}
			return drainFor(3*time.Second)(ctx, n, l)
		}, ShardCap(4))
		g.expectLoads(time.Second, map[string]int{"a": 4})
		g.start("b", nil)
		g.expectLoads(5*time.Second, map[string]int{"a": 4, "b": 8})
		if got := g.takeGrants(); got <= 12 {
			t.Errorf("the workers started %d calls, want more than 12, so that a exchanged a shard", got)
		}
	})
}
