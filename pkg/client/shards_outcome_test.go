package client

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// The tests of this file run in virtual time.

var errDatabase = errors.New("database is unreachable")

// timedCall is a call that returns err after a duration.
type timedCall struct {
	took time.Duration
	err  error
}

func (c timedCall) run(ctx context.Context, _ int, _ *Lock) error {
	select {
	case <-time.After(c.took):
		return c.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// inSequence returns a function that makes the given calls, and then keeps its shard.
func inSequence(calls ...timedCall) shardFunc {
	var started atomic.Int32
	return func(ctx context.Context, n int, l *Lock) error {
		if i := int(started.Add(1)) - 1; i < len(calls) {
			return calls[i].run(ctx, n, l)
		}
		return keepShard(ctx, n, l)
	}
}

// expectFailing advances the time, and checks the number of failing shards.
func (g *shardGroup) expectFailing(c *Client, after time.Duration, want int) {
	g.t.Helper()
	time.Sleep(after)
	if got := g.info(c).Failing; got != want {
		g.t.Errorf("after %v more, ShardsInfo returned %d failing shards, want %d", after, got, want)
	}
}

func (g *shardGroup) expectStuck(c *Client, after time.Duration, want int) {
	g.t.Helper()
	time.Sleep(after)
	stuck := 0
	for _, s := range g.info(c).Shards {
		if s.Stuck {
			stuck++
		}
	}
	if stuck != want {
		g.t.Errorf("after %v more, ShardsInfo returned %d stuck shards, want %d", after, stuck, want)
	}
}

func TestShardsHealthFollowsOutcomes(t *testing.T) {
	const s = time.Second
	fast := timedCall{0, errDatabase}
	slow := timedCall{100 * s, errDatabase}
	type probe struct {
		after   time.Duration
		failing int
	}
	for name, test := range map[string]struct {
		calls  []timedCall
		probes []probe
	}{
		"slow failures":       {[]timedCall{slow, slow, slow}, []probe{{290 * s, 0}, {20 * s, 1}, {280 * s, 1}, {20 * s, 0}}},
		"longest failure":     {[]timedCall{slow, fast, fast}, []probe{{110 * s, 1}, {280 * s, 1}, {20 * s, 0}}},
		"successes":           {[]timedCall{{15 * s, nil}, {15 * s, nil}, {15 * s, nil}}, []probe{{55 * s, 0}}},
		"immediate successes": {[]timedCall{{}, {}, {}}, []probe{{10 * s, 1}, {60 * s, 0}}},
		"success clears":      {[]timedCall{slow, slow, slow, {20 * s, nil}}, []probe{{310 * s, 1}, {20 * s, 0}}},
		"mixed":               {[]timedCall{fast, fast, {2 * s, nil}, fast, fast}, []probe{{10 * s, 0}}},
		"outage after long service": {
			[]timedCall{{3610 * s, errDatabase}, fast, fast}, []probe{{3620 * s, 1}, {60 * s, 0}},
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				g := newShardGroup(t, newWatchRig(t), 1)
				w := g.start("a", inSequence(test.calls...))
				for _, p := range test.probes {
					g.expectFailing(w.c, p.after, p.failing)
				}
			})
		})
	}
}

func TestShardsFailuresOutlastInterruptions(t *testing.T) {
	for name, interrupt := range map[string]func(*shardGroup, *Client){
		"force-release": func(g *shardGroup, c *Client) {
			g.rig.force(g.t.(*testing.T), "shards/g/s/0", g.info(c).Shards[0].Fence, "test", false)
		},
		"lost session": func(g *shardGroup, _ *Client) {
			check(g.t, g.rig.Silence())
			time.Sleep(2 * shardTTL)
			check(g.t, g.rig.Listen())
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				g := newShardGroup(t, newWatchRig(t), 1)
				w := g.start("a", timedCall{100 * time.Second, errDatabase}.run)
				g.expectFailing(w.c, 310*time.Second, 1)
				interrupt(g, w.c)
				g.expectFailing(w.c, 20*time.Second, 1)
			})
		})
	}
}

func TestShardsBrokenWorkerKeepsItsFailuresAfterAnAbsence(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := newShardGroup(t, newWatchRig(t), 4)
		a := g.start("a", nil)
		g.start("b", timedCall{100 * time.Second, errDatabase}.run)
		g.expectLoads(320*time.Second, map[string]int{"a": 4})
		g.expectLoads(40*time.Second, map[string]int{"a": 2, "b": 2})
		g.expectFailing(a.c, 0, 2)
		g.expectLoads(100*time.Second, map[string]int{"a": 4})
	})
}

// hangUntil returns a function that ignores the end of its context until resume is done.
func hangUntil(resume context.Context) shardFunc {
	return func(ctx context.Context, _ int, _ *Lock) error {
		<-ctx.Done()
		<-resume.Done()
		return nil
	}
}

func TestShardsHungCallIsStuckAfterRollback(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := newShardGroup(t, newWatchRig(t), 4)
		hang, resume := context.WithCancel(t.Context())
		defer resume()
		a := g.start("a", hangUntil(hang))
		g.settle(1, time.Second)
		b := g.start("b", nil)
		time.Sleep(2 * time.Second)
		_ = b.stop()
		g.expectStuck(a.c, 9*time.Second, 2)
		resume()
		g.settle(1, time.Second)
		g.expectStuck(a.c, 20*time.Second, 0)
	})
}

func TestShardsHungCallOfLastWorkerIsStuck(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := newShardGroup(t, newWatchRig(t), 2)
		hang, resume := context.WithCancel(t.Context())
		defer resume()
		a := g.start("a", hangUntil(hang), ShardDrain(10*time.Second))
		g.settle(1, time.Second)
		a.cancel()
		g.expectStuck(a.c, 14*time.Second, 0)
		g.expectStuck(a.c, 17*time.Second, 2)
		resume()
		_ = a.failure(t, time.Second)
		if state := g.info(a.c).State; state != ShardsStopped {
			t.Errorf("ShardsInfo returned state %s after the exit, want %s", state, ShardsStopped)
		}
	})
}

func TestShardsHungCallDoesNotBlameTheNextOwner(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := newShardGroup(t, newWatchRig(t), 1)
		hang, resume := context.WithCancel(t.Context())
		defer resume()
		a := g.start("a", hangUntil(hang))
		g.settle(1, time.Second)
		b := g.start("b", nil)
		time.Sleep(time.Second)
		check(t, g.rig.Silence())
		time.Sleep(shardTTL)
		check(t, g.rig.Listen())
		g.expectLoads(time.Minute, map[string]int{"b": 1})
		g.expectStuck(b.c, 0, 0)
		a.cancel()
	})
}

func TestShardsWorkersShareTheShardsAfterPowerFailures(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := newShardGroup(t, newWatchRig(t), 8)
		for boot := range 3 {
			var workers []*testWorker
			for i := range 4 {
				w, log := g.startLogged(fmt.Sprintf("app[%d%d]@host", boot, i), nil)
				workers = append(workers, w)
				time.Sleep(time.Second)
				defer func() {
					if text := log.String(); strings.Contains(text, "crashed repeatedly") {
						t.Errorf("boot %d: a worker logged %q, want no probation", boot, text)
					}
				}()
			}
			g.settle(4, shardTTL)
			if looping := g.info(workers[0].c).Workers[0].CrashLooping; looping != (boot == 2) {
				t.Errorf("after %d power failures, ShardsInfo returned CrashLooping = %t, want %t", boot, looping, !looping)
			}
			for _, w := range workers {
				g.crash(w)
			}
			time.Sleep(2 * shardTTL)
		}
	})
}

func TestShardsStayOwnedBetweenSuccessfulCalls(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := newShardGroup(t, newWatchRig(t), 4)
		g.rig.Script(func(Message) Fate { return Fate{Delay: 5 * time.Millisecond} })
		w := g.start("a", timedCall{time.Second, nil}.run, ShardCap(4))
		g.settle(1, time.Second)
		for end := time.Now().Add(5 * time.Second); time.Now().Before(end); {
			if info := g.info(w.c); info.State != ShardsOK {
				t.Fatalf("ShardsInfo returned state %s with the shards %+v, want %s", info.State, info.Shards, ShardsOK)
			}
		}
		if got := g.takeGrants(); got < 16 {
			t.Errorf("the worker started %d calls, want at least 16", got)
		}
	})
}
