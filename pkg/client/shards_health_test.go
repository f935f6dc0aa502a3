package client

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
)

// The tests of this file run in virtual time.

// shardLog collects a client's warnings.
type shardLog struct {
	hclog.Logger
	mu   sync.Mutex
	text strings.Builder
}

func (l *shardLog) Warn(message string, args ...any) {
	l.mu.Lock()
	defer l.mu.Unlock()
	fmt.Fprintln(&l.text, message, args)
}

func (l *shardLog) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

func (l *shardLog) expect(t *testing.T, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if text := l.String(); !strings.Contains(text, part) {
			t.Errorf("the worker logged %q, want a message with %q", text, part)
		}
	}
}

func (g *shardGroup) startLogged(name string, f shardFunc, opts ...ShardOption) (*testWorker, *shardLog) {
	log := &shardLog{Logger: hclog.NewNullLogger()}
	c := g.rig.connect(g.t, WithTTL(shardTTL), WithTimeout(5*time.Second), WithLogger(log))
	return g.startOn(c, name, g.count, f, opts...), log
}

// expectLoads advances the time, and checks the number of running shards by worker.
func (g *shardGroup) expectLoads(after time.Duration, want map[string]int) {
	g.t.Helper()
	time.Sleep(after + time.Millisecond) // off the instants of retries
	if got := g.loads(); !maps.Equal(got, want) {
		g.t.Fatalf("after %v, the workers run %v shards, want %v", after, got, want)
	}
}

// failUntil returns a function that fails immediately until repaired is set.
func failUntil(repaired *atomic.Bool) shardFunc {
	return func(ctx context.Context, n int, l *Lock) error {
		if !repaired.Load() {
			return errors.New("disk is full")
		}
		return keepShard(ctx, n, l)
	}
}

func TestShardsPanicAffectsOnlyItsShard(t *testing.T) {
	for text, exit := range map[string]func(){"boom": func() { panic("boom") }, "Goexit": runtime.Goexit} {
		bubble(t, func(t *testing.T) {
			g := newShardGroup(t, newWatchRig(t), 4)
			var repaired atomic.Bool
			w, log := g.startLogged("a", func(ctx context.Context, n int, l *Lock) error {
				if n == 2 && !repaired.Load() {
					exit()
				}
				return keepShard(ctx, n, l)
			})
			g.expectLoads(10*time.Second, map[string]int{"a": 3})
			log.expect(t, "panicked in shard 2", text, "shards_health_test.go")
			info := g.info(w.c)
			if info.Failing != 1 || !strings.Contains(fmt.Sprint(info.Reports), text) {
				t.Errorf("ShardsInfo returned reports %+v, want one failure with %q", info.Reports, text)
			}
			repaired.Store(true)
			g.expectLoads(70*time.Second, map[string]int{"a": 4})
			if state := g.info(w.c).State; state != ShardsOK {
				t.Errorf("ShardsInfo returned state %s after the repair, want %s", state, ShardsOK)
			}
		})
	}
}

func TestShardsLogErrorsOfHandovers(t *testing.T) {
	failure := errors.New("failed to save")
	for name, test := range map[string]struct {
		result func(context.Context) error
		logged int
	}{
		"failure": {func(context.Context) error { return failure }, 2},
		"joined":  {func(ctx context.Context) error { return errors.Join(ctx.Err(), failure) }, 2},
		"panic":   {func(context.Context) error { panic(failure) }, 2},
		"wrapped": {func(ctx context.Context) error { return fmt.Errorf("read: %w", ctx.Err()) }, 0},
		"cause":   {context.Cause, 0},
	} {
		bubble(t, func(t *testing.T) {
			g := newShardGroup(t, newWatchRig(t), 2)
			a, log := g.startLogged("a", func(ctx context.Context, _ int, _ *Lock) error {
				<-ctx.Done()
				return test.result(ctx)
			})
			g.settle(1, time.Second)
			g.start("b", nil)
			g.settle(2, time.Second)
			_ = a.stop()
			if got := strings.Count(log.String(), "failed while stopping"); got != test.logged {
				t.Errorf("%s: a move and a shutdown logged %d errors, want %d:\n%s", name, got, test.logged, log)
			}
		})
	}
}

func TestShardsBrokenWorkerVacatesItsSlot(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := newShardGroup(t, newWatchRig(t), 6)
		var repaired atomic.Bool
		g.start("a", nil)
		_, log := g.startLogged("b", failUntil(&repaired))
		g.expectLoads(8*time.Second, map[string]int{"a": 6})
		g.expectLoads(32*time.Second, map[string]int{"a": 6})
		log.expect(t, "delay 30s", "delay 1m0s")
		repaired.Store(true)
		g.expectLoads(time.Minute, map[string]int{"a": 3, "b": 3})
	})
}

func TestShardsBrokenWorkerReturnsWhenNeeded(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := newShardGroup(t, newWatchRig(t), 6)
		var repaired atomic.Bool
		a := g.start("a", nil)
		g.start("b", failUntil(&repaired))
		g.expectLoads(8*time.Second, map[string]int{"a": 6})
		repaired.Store(true)
		_ = a.stop()
		g.expectLoads(time.Second, map[string]int{"b": 6})
	})
}

func TestShardsSharedFailureMovesNothing(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := newShardGroup(t, newWatchRig(t), 6)
		var first, second atomic.Bool
		_, a := g.startLogged("a", failUntil(&first))
		_, b := g.startLogged("b", failUntil(&second))
		time.Sleep(time.Minute)
		first.Store(true)
		time.Sleep(20 * time.Second)
		second.Store(true)
		g.expectLoads(90*time.Second, map[string]int{"a": 3, "b": 3})
		if text := a.String() + b.String(); strings.Contains(text, "handing over") {
			t.Errorf("a worker vacated its slot, want both to stay:\n%s", text)
		}
	})
}

func TestShardsCrashLoopStopsOnlyOneShare(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := newShardGroup(t, newWatchRig(t), 12)
		g.start("a", nil)
		g.settle(1, time.Second)
		for pid := range 3 {
			w := g.start(fmt.Sprintf("app[%d]@host", pid), nil)
			time.Sleep(time.Second)
			g.crash(w)
			g.expectLoads(0, map[string]int{"a": 6})
		}
		time.Sleep(shardTTL)
		g.start("app[9]@host", nil)
		g.expectLoads(59*time.Second, map[string]int{"a": 12})
		g.settle(2, 2*time.Second)
	})
}

func TestShardsSecondProcessJoinsAfterRenewal(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := newShardGroup(t, newWatchRig(t), 4)
		g.start("app[1]@host", nil)
		g.settle(1, time.Second)
		g.start("app[2]@host", nil)
		g.settle(2, shardTTL/3+time.Second)
	})
}

func TestShardsAbandonHungCallAfterForcedRelease(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := newShardGroup(t, newWatchRig(t), 1)
		hang, resume := context.WithCancel(t.Context())
		defer resume()
		var hung atomic.Bool
		w, log := g.startLogged("a", func(ctx context.Context, n int, l *Lock) error {
			if hung.Swap(true) {
				return keepShard(ctx, n, l)
			}
			<-hang.Done()
			return errors.New("late failure")
		})
		g.settle(1, time.Second)
		g.rig.force(t, "shards/g/s/0", g.info(w.c).Shards[0].Fence, "hung", false)
		g.expectLoads(4*time.Second, nil)
		g.settle(1, 2*time.Second)

		check(t, g.rig.Silence())
		g.expectLoads(2*shardTTL, nil)
		check(t, g.rig.Listen())
		g.settle(1, 2*time.Second)

		time.AfterFunc(time.Second, resume)
		_ = w.stop()
		log.expect(t, "abandoning", "late failure")
	})
}

func TestShardsCountOutlastsCrash(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := newShardGroup(t, newWatchRig(t), 2)
		a := g.start("a", nil)
		g.settle(1, time.Second)
		g.crash(a)
		time.Sleep(2 * shardTTL)
		wrong := g.startOn(g.rig.connect(t), "wrong", 3, nil)
		g.expectLoads(10*time.Second, nil)
		a = g.start("a", nil)
		if err := wrong.failure(t, 5*time.Second); codeOf(err) != coorddv1.CodeLimitMismatch {
			t.Errorf("Run with another count returned %v, want LIMIT_MISMATCH", err)
		}
		g.settle(1, time.Second)

		g.crash(a)
		time.Sleep(2 * shardTTL)
		g.count = 3
		g.start("b", nil)
		g.expectLoads(119*time.Second, nil)
		g.settle(1, 5*time.Second)
	})
}

// The client batches the commands of a busy session, but the cluster rejects a report in a batch.
func TestShardsBusyWorkerReportsItsFailures(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := newShardGroup(t, newWatchRig(t), 128)
		g.rig.Script(func(Message) Fate { return Fate{Delay: 5 * time.Millisecond} })
		g.start("a", nil)
		g.start("b", failUntil(new(atomic.Bool)))
		g.expectLoads(10*time.Second, map[string]int{"a": 128})
	})
}
