package client

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/shard"
	"github.com/coordd/coordd/internal/protocol/shard/worker"
)

// The tests of this file run in virtual time.

const shardTTL = 6 * time.Second

// shardGroup runs workers, and fails the test if a shard has two owners or a token is reused.
type shardGroup struct {
	t     testing.TB
	rig   *Rig
	count int

	mu     sync.Mutex
	owners map[int]shardOwner
	fences map[int]uint64
	grants int
}

type shardFunc = func(context.Context, int, *Lock) error

type shardOwner struct {
	worker string
	ctx    context.Context
}

type testWorker struct {
	c      *Client
	cancel context.CancelFunc
	done   chan struct{}
	err    error
}

func newShardGroup(t testing.TB, r *Rig, count int) *shardGroup {
	return &shardGroup{t: t, rig: r, count: count, owners: map[int]shardOwner{}, fences: map[int]uint64{}}
}

// start starts a worker. If f is nil, the worker keeps each shard until its context is done.
func (g *shardGroup) start(name string, f shardFunc, opts ...ShardOption) *testWorker {
	return g.startOn(g.rig.connect(g.t, WithTTL(shardTTL), WithTimeout(5*time.Second)), name, g.count, f, opts...)
}

func (g *shardGroup) startOn(c *Client, name string, count int, f shardFunc, opts ...ShardOption) *testWorker {
	ctx, cancel := context.WithCancel(context.Background())
	w := &testWorker{c: c, cancel: cancel, done: make(chan struct{})}
	if f == nil {
		f = keepShard
	}
	opts = append(opts, ShardWorker(name), ShardMeta(map[string]string{"addr": name + ":80"}))
	go func() {
		defer close(w.done)
		w.err = c.Shards("g", count, opts...).Run(ctx, func(ctx context.Context, n int, l *Lock) error {
			g.mu.Lock()
			if o, ok := g.owners[n]; ok && o.ctx.Err() == nil || l.Fence() <= g.fences[n] {
				g.t.Errorf("%s got shard %d with token %d; the owner is %q with token %d", name, n, l.Fence(), o.worker, g.fences[n])
			}
			g.owners[n], g.fences[n] = shardOwner{name, ctx}, l.Fence()
			g.grants++
			g.mu.Unlock()
			return f(ctx, n, l)
		})
	}()
	g.t.Cleanup(func() { _ = w.stop() })
	return w
}

func keepShard(ctx context.Context, _ int, _ *Lock) error {
	<-ctx.Done()
	return nil
}

func (w *testWorker) stop() error {
	w.cancel()
	<-w.done
	return w.err
}

// failure returns the error with which Run returns by itself.
func (w *testWorker) failure(t *testing.T, within time.Duration) error {
	t.Helper()
	select {
	case <-w.done:
	case <-time.After(within):
		t.Fatalf("Run has not returned after %v", within)
	}
	return w.err
}

// loads returns the number of shards with a live context, by worker.
func (g *shardGroup) loads() map[string]int {
	g.mu.Lock()
	defer g.mu.Unlock()
	loads := map[string]int{}
	for _, o := range g.owners {
		if o.ctx.Err() == nil {
			loads[o.worker]++
		}
	}
	return loads
}

// takeGrants returns the number of calls of the function since the last call.
func (g *shardGroup) takeGrants() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	n := g.grants
	g.grants = 0
	return n
}

// settle waits until the given number of workers own all shards evenly.
func (g *shardGroup) settle(workers int, within time.Duration) {
	g.t.Helper()
	for deadline := time.Now().Add(within); ; time.Sleep(5 * time.Millisecond) {
		loads, total := g.loads(), 0
		for _, n := range loads {
			if n == g.count/workers || n == (g.count+workers-1)/workers {
				total += n
			}
		}
		if total == g.count && len(loads) == min(workers, g.count) {
			return
		}
		if time.Now().After(deadline) {
			g.t.Fatalf("%d workers have not settled within %v: %v", workers, within, loads)
		}
	}
}

func (g *shardGroup) info(c *Client) ShardsInfo {
	g.t.Helper()
	info, err := c.ShardsInfo(context.Background(), "g")
	check(g.t, err)
	return info
}

// crash stops a worker without closing its sessions.
func (g *shardGroup) crash(w *testWorker) {
	w.c.conn.nc().Close()
	w.cancel()
}

func TestShardsMoveMinimallyOnJoinAndLeave(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := newShardGroup(t, newWatchRig(t), 60)
		var workers []*testWorker
		for i := range 4 {
			workers = append(workers, g.start(fmt.Sprint("w", i), nil))
			g.settle(i+1, 300*time.Millisecond)
			if got := g.takeGrants(); got != 60/(i+1) {
				t.Errorf("join %d moved %d shards", i, got)
			}
		}
		if err := workers[1].stop(); !errors.Is(err, context.Canceled) {
			t.Errorf("Run returned %v", err)
		}
		g.settle(3, 300*time.Millisecond)
		if got := g.takeGrants(); got != 15 {
			t.Errorf("the leave moved %d shards", got)
		}
		for _, w := range workers {
			_ = w.stop()
		}
		for s, err := range workers[0].c.ListSessions(t.Context(), "") {
			t.Errorf("a session remains: %+v, %v", s, err)
		}
	})
}

func TestShardsWithMoreWorkersThanShards(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := newShardGroup(t, newWatchRig(t), 1)
		first := g.start("a", nil)
		g.settle(1, time.Second)
		g.start("b", nil)
		time.Sleep(time.Second)
		_ = first.stop()
		g.settle(1, 300*time.Millisecond)
		if got := g.takeGrants(); got != 2 {
			t.Errorf("%d grants, want 2", got)
		}
	})
}

func TestShardsSpreadOverSessions(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := newShardGroup(t, newWatchRig(t), worker.ShardsPerSession+1)
		w := g.start("a", nil)
		g.settle(1, time.Second)
		var holds []int
		for s, err := range w.c.ListSessions(t.Context(), "a") {
			check(t, err)
			holds = append(holds, s.Holds)
		}
		if want := []int{worker.ShardsPerSession + 3, 1}; !slices.Equal(holds, want) {
			t.Errorf("the sessions hold %v locks, want %v", holds, want)
		}
		if info := g.info(w.c); info.Workers[0].Shards != g.count {
			t.Errorf("workers: %+v", info.Workers)
		}
	})
}

func TestShardsConvergeWithoutEvents(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newWatchRig(t)
		r.Script(func(m Message) Fate { return Fate{DropReply: m.Verb == "watch" || m.Verb == "evt"} })
		g := newShardGroup(t, r, 30)
		var workers []*testWorker
		for i := range 3 {
			workers = append(workers, g.start(fmt.Sprint("w", i), nil))
			g.settle(i+1, 2*resyncInterval)
		}
		g.crash(workers[0])
		g.settle(2, shardTTL+2*resyncInterval)
	})
}

func TestShardsSettledGroupIsQuiet(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newWatchRig(t)
		g := newShardGroup(t, r, 64)
		g.start("a", nil)
		g.start("b", nil)
		g.settle(2, time.Second)
		time.Sleep(2 * time.Second)
		var mu sync.Mutex
		sent := map[string]int{}
		r.Script(func(m Message) Fate {
			mu.Lock()
			defer mu.Unlock()
			sent[m.Verb]++
			return Fate{}
		})
		time.Sleep(10 * resyncInterval)
		mu.Lock()
		defer mu.Unlock()
		if verbs := slices.Sorted(maps.Keys(sent)); !slices.Equal(verbs, []string{"lock.list", "session.keepalive"}) || sent["lock.list"] > 2*10 {
			t.Errorf("two workers sent %v", sent)
		}
	})
}

func TestShardsRecoverFromCrashAndOutage(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newWatchRig(t)
		g := newShardGroup(t, r, 12)
		a := g.start("a", nil)
		g.start("b", nil)
		g.start("c", nil)
		g.settle(3, time.Second)
		g.crash(a)
		g.settle(2, shardTTL+time.Second)

		check(t, r.Silence())
		time.Sleep(5 * shardTTL)
		if loads := g.loads(); len(loads) > 0 {
			t.Fatalf("contexts outlived their sessions: %v", loads)
		}
		check(t, r.Listen())
		g.settle(2, 2*time.Second)
	})
}

func TestShardsRestartedWorkerWaitsForItsName(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := newShardGroup(t, newWatchRig(t), 12)
		a := g.start("a", nil)
		g.start("b", nil)
		g.settle(2, time.Second)
		g.takeGrants()
		g.crash(a)
		<-a.done
		g.start("a", nil)
		g.settle(2, shardTTL+time.Second)
		if got := g.takeGrants(); got != 6 {
			t.Errorf("%d grants, want only those of the restarted worker", got)
		}
	})
}

func TestShardsRecoverFromForcedRelease(t *testing.T) {
	for _, name := range []string{"shards/g/s/1", "shards/g/m/a", "shards/g/n/0", "shards/g/g/0"} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				g := newShardGroup(t, newWatchRig(t), 2)
				w := g.start("a", nil)
				g.settle(1, time.Second)
				g.takeGrants()
				g.rig.force(t, name, inspectLock(t, w.c, name).GetHolders()[0].GetFence(), "test", false)
				time.Sleep(shardTTL + time.Second)
				g.settle(1, 0)
				if g.takeGrants() == 0 {
					t.Error("the worker did not restart")
				}
			})
		})
	}
}

func TestShardsRejectDisagreement(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := newShardGroup(t, newWatchRig(t), 8)
		a := g.start("a", nil)
		g.settle(1, time.Second)
		g.takeGrants()
		err := g.startOn(a.c, "b", 16, nil).failure(t, time.Second)
		if codeOf(err) != coorddv1.CodeLimitMismatch || !strings.Contains(err.Error(), `worker "a" uses 8 shards, not 16`) {
			t.Errorf("another count: %v", err)
		}
		err = g.start("a", nil).failure(t, shardTTL*4/3+time.Second)
		if codeOf(err) != coorddv1.CodeLocked || !strings.Contains(err.Error(), `worker name "a" is in use`) {
			t.Errorf("duplicate name: %v", err)
		}
		for _, err := range a.c.Shards("g", 16).Observe(t.Context()) {
			if codeOf(err) != coorddv1.CodeLimitMismatch {
				t.Fatalf("Observe with another count: %v", err)
			}
		}
		if got := g.takeGrants(); got != 0 {
			t.Errorf("rejected workers caused %d grants", got)
		}
		_ = a.stop()
		g.count = 16
		g.start("b", nil)
		g.settle(1, time.Second)
	})
}

func TestShardsCountIsFixedUntilFunctionsReturn(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := newShardGroup(t, newWatchRig(t), 1)
		release := make(chan struct{})
		defer close(release)
		a := g.start("a", func(context.Context, int, *Lock) error { <-release; return nil })
		g.settle(1, time.Second)
		a.cancel()
		time.Sleep(time.Second)
		if err := g.startOn(a.c, "b", 2, nil).failure(t, time.Second); codeOf(err) != coorddv1.CodeLimitMismatch {
			t.Errorf("Run returned %v", err)
		}
	})
}

func TestShardsRejectBadInput(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newRig(t).connect(t)
		for want, s := range map[string]*Shards{
			"invalid shard count 0":              c.Shards("g", 0),
			"invalid shard count -1":             c.Shards("g", -1),
			"must be between 1 and 16384":        c.Shards("g", shard.MaxCount+1),
			"shard group name must not be empty": c.Shards("", 1),
			"the limit is 200":                   c.Shards(strings.Repeat("x", 201), 1),
			"worker name must not be empty":      c.Shards("g", 1, ShardWorker("")),
			"must not contain a slash":           c.Shards("g", 1, ShardWorker("a/b")),
			"the limit is 256":                   c.Shards("g", 1, ShardWorker(strings.Repeat("x", 257))),
			"invalid shard cap -1":               c.Shards("g", 1, ShardCap(-1)),
			"invalid drain time 2h":              c.Shards("g", 1, ShardDrain(2*time.Hour)),
			"invalid linger time 1ms":            c.Shards("g", 1, ShardWorker("a"), ShardLinger(time.Millisecond)),
			"add ShardWorker":                    c.Shards("g", 1, ShardLinger(time.Minute)),
			"is reserved":                        c.Shards("g", 1, ShardMeta(map[string]string{shard.CountKey: "2"})),
			"metadata":                           c.Shards("g", 1, ShardMeta(map[string]string{"k": strings.Repeat("x", 5000)})),
		} {
			if err := s.Run(t.Context(), keepShard); !strings.Contains(err.Error(), want) {
				t.Errorf("got %q, want %q", err, want)
			}
		}
		if err := c.Shards("g", 1).Run(t.Context(), nil); !errors.Is(err, ErrBadRequest) {
			t.Errorf("nil function: %v", err)
		}
	})
}

func TestShardsRetryFailedFunction(t *testing.T) {
	for _, result := range []error{nil, errors.New("failed")} {
		bubble(t, func(t *testing.T) {
			g := newShardGroup(t, newWatchRig(t), 2)
			var calls atomic.Int32
			g.start("a", func(ctx context.Context, n int, l *Lock) error {
				if n == 0 {
					return keepShard(ctx, n, l)
				}
				calls.Add(1)
				return result
			})
			time.Sleep(30 * time.Second) // backoffs of 0.1 s to 6.4 s, then 10 s
			if got, grants := calls.Load(), g.takeGrants(); got != 9 || grants != 10 {
				t.Errorf("result %v: %d calls for the failing shard, and %d in total", result, got, grants)
			}
		})
	}
}

func TestShardsStuckFunctionBlocksOnlyItsShard(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := newShardGroup(t, newWatchRig(t), 4)
		release := make(chan struct{})
		a := g.start("a", func(ctx context.Context, n int, l *Lock) error {
			if n == 3 {
				<-release
			}
			return keepShard(ctx, n, l)
		})
		g.settle(1, time.Second)
		b := g.start("b", nil)
		a.cancel()
		for info, err := range b.c.Shards("g", 4).Observe(t.Context()) {
			check(t, err)
			if info.Shards[3].Stuck {
				break
			}
		}
		info := g.info(b.c)
		if s := info.Shards[3]; s.Owner != "a" || s.Assigned != "b" || s.Handover < shard.StuckAfter || !s.Stuck || g.loads()["b"] != 3 {
			t.Errorf("shard 3: %+v; loads: %v", s, g.loads())
		}
		if w := info.Workers; !w[0].Leaving || w[0].Shards != 1 || w[1].Leaving || w[1].Shards != 3 {
			t.Errorf("workers: %+v", w)
		}
		close(release)
		g.settle(1, 100*time.Millisecond)
	})
}

func TestShardsEndWithClient(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := newShardGroup(t, newWatchRig(t), 4)
		w := g.start("a", nil)
		g.settle(1, time.Second)
		check(t, w.c.Close())
		if err := w.failure(t, time.Second); !errors.Is(err, ErrClosed) {
			t.Errorf("Run returned %v", err)
		}
	})
}

func TestShardsObserveRoutesKeys(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newWatchRig(t)
		g := newShardGroup(t, r, 16)
		router := r.connect(t)
		router.conn.recordIndex(1 << 40) // as if the client had watched a cluster with a longer log
		// The locks of a nested group share the prefix.
		_, err := router.Lock(t.Context(), "shards/g/s/s/1")
		check(t, err)
		began := time.Now()
		for info, err := range router.Shards("g", 16).Observe(t.Context()) {
			check(t, err)
			if time.Since(began) == 0 {
				if w, ok := info.Owner("key"); ok || len(info.Shards) != 16 {
					t.Fatalf("without workers: %+v, %+v", w, info)
				}
				g.start("a", nil)
				g.start("b", nil)
			}
			if len(info.Workers) < 2 || info.Workers[0].Shards != 8 || info.Workers[1].Shards != 8 {
				continue
			}
			g.settle(2, time.Second)
			for i := range 50 {
				key := fmt.Sprint("key", i)
				n := ShardOf(key, 16)
				g.mu.Lock()
				name, fence := g.owners[n].worker, g.fences[n]
				g.mu.Unlock()
				if w, ok := info.Owner(key); !ok || !maps.Equal(w.Metadata, map[string]string{"addr": name + ":80"}) || info.Shards[n].Fence != fence {
					t.Errorf("%s is routed to %+v, but %s owns it", key, w, name)
				}
			}
			break
		}
		if took := time.Since(began); took >= firstReread {
			t.Errorf("Observe took %v, so it was not driven by events", took)
		}
	})
}
