package client

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/shard"
)

// The tests of this file run in virtual time. They are not parallel, because they redirect the
// process's default logger.

// defaultLog collects the output of the default logger of log/slog.
type defaultLog struct {
	shardLog
	written chan struct{}
}

func captureDefaultLog(t *testing.T) *defaultLog {
	l := &defaultLog{written: make(chan struct{}, 1)}
	previous := log.Writer()
	t.Cleanup(func() { log.SetOutput(previous) })
	log.SetOutput(l)
	return l
}

func (l *defaultLog) Write(p []byte) (int, error) {
	l.Warn(string(p))
	select {
	case l.written <- struct{}{}:
	default:
	}
	return len(p), nil
}

func (l *defaultLog) await(t *testing.T, text string) {
	t.Helper()
	timeout := time.After(time.Minute)
	for !strings.Contains(l.String(), text) {
		select {
		case <-l.written:
		case <-timeout:
			t.Fatalf("the default logger received %q, want a message with %q", l, text)
		}
	}
}

func (l *shardLog) expectCount(t *testing.T, text string, want int) {
	t.Helper()
	if got := strings.Count(l.String(), text); got != want {
		t.Errorf("the logger received %q %d times, want %d; the log is %q", text, got, want, l)
	}
}

func TestShardsLogPanicOnce(t *testing.T) {
	const stack = "runtime/debug.Stack()"
	for name, tc := range map[string]struct {
		fail   func(context.Context) error
		stacks int
	}{
		"panic":    {func(context.Context) error { panic("boom") }, 1},
		"Goexit":   {func(context.Context) error { runtime.Goexit(); return nil }, 1},
		"stopping": {func(ctx context.Context) error { <-ctx.Done(); panic("boom") }, 1},
		"method":   {func(context.Context) error { return (*fs.PathError)(nil) }, 1},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				g := newShardGroup(t, newWatchRig(t), 1)
				failOnce := func(opts ...Option) {
					var once sync.Once
					called := make(chan struct{})
					f := func(ctx context.Context, _ int, _ *Lock) (err error) {
						once.Do(func() {
							close(called)
							err = tc.fail(ctx)
						})
						return err
					}
					w := g.startOn(g.rig.connect(t, opts...), "a", 1, f)
					<-called
					synctest.Wait()
					_ = w.stop()
				}
				fallback := captureDefaultLog(t)
				logger := &shardLog{Logger: hclog.NewNullLogger()}
				failOnce(WithLogger(logger))
				logger.expectCount(t, stack, tc.stacks)
				fallback.expectCount(t, "coordd: ", 0)
				failOnce()
				fallback.expectCount(t, stack, tc.stacks)
				fallback.expectCount(t, "ERROR coordd: ", tc.stacks)
				fallback.expectCount(t, "WARN coordd: ", 0)
			})
		})
	}
}

func TestShardsLogFailureWithoutLogger(t *testing.T) {
	diskFull := errors.New("disk is full")
	for name, tc := range map[string]struct {
		f    func(context.Context) error
		want string // empty if the default logger must stay silent
	}{
		"error":        {func(context.Context) error { return diskFull }, `error="disk is full"`},
		"panic":        {func(context.Context) error { panic("boom") }, "boom"},
		"early return": {func(context.Context) error { return nil }, "function returned before its context was done"},
		"stopping":     {func(ctx context.Context) error { <-ctx.Done(); return diskFull }, "disk is full"},
		"stuck":        {func(ctx context.Context) error { <-ctx.Done(); time.Sleep(time.Minute); return nil }, "has not returned"},
		"canceled":     {func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() }, ""},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				fallback := captureDefaultLog(t)
				g := newShardGroup(t, newWatchRig(t), 1)
				w := g.startOn(g.rig.connect(t), "a", 1, func(ctx context.Context, _ int, _ *Lock) error { return tc.f(ctx) })
				time.Sleep(failureLogWindow / 2) // virtual time, for several attempts
				_ = w.stop()
				if tc.want == "" {
					fallback.expectCount(t, "coordd: ", 0)
					return
				}
				fallback.expectCount(t, tc.want, 1)
			})
		})
	}
}

func TestShardsLimitRepeatedErrorsOfDefaultLogger(t *testing.T) {
	bubble(t, func(t *testing.T) {
		const shards = 8
		fallback := captureDefaultLog(t)
		g := newShardGroup(t, newWatchRig(t), shards)
		g.startOn(g.rig.connect(t), "a", shards, func(_ context.Context, number int, _ *Lock) error {
			return fmt.Errorf("database %d is down", number%2)
		})
		time.Sleep(failureLogWindow / 2) // virtual time
		fallback.expectCount(t, "database 0 is down", 1)
		fallback.expectCount(t, "database 1 is down", 1)
		time.Sleep(failureLogWindow)
		fallback.expectCount(t, "database 0 is down", 2)
		fallback.await(t, "suppressed_before=")
	})
}

func TestShardsLogPanicOfAbandonedCallWithoutLogger(t *testing.T) {
	bubble(t, func(t *testing.T) {
		fallback := captureDefaultLog(t)
		g := newShardGroup(t, newWatchRig(t), 1)
		calls := make(chan *Lock)
		resume := make(chan struct{})
		g.start("a", func(ctx context.Context, _ int, l *Lock) error {
			select {
			case calls <- l:
			case <-resume:
				return keepShard(ctx, 0, l)
			}
			<-resume
			panic("boom")
		})
		abandoned := <-calls
		g.rig.force(t, abandoned.Name(), abandoned.Fence(), "test", false)
		<-calls
		close(resume)
		fallback.await(t, "abandoned shard function failed")
	})
}

func TestShardsLogRejectionWithoutLogger(t *testing.T) {
	expel := func(t *testing.T, g *shardGroup, c *Client) {
		const member = "shards/g/m/a"
		g.rig.force(t, member, inspectLock(t, c, member).GetHolders()[0].GetFence(), "test", false)
	}
	for want, reject := range map[string]func(*testing.T, *shardGroup, *testWorker){
		"uses 3 shards, not 2": func(t *testing.T, g *shardGroup, a *testWorker) {
			_, err := a.c.Lock(t.Context(), "shards/g/m/other", Meta(map[string]string{shard.CountKey: "3"}))
			check(t, err)
			expel(t, g, a.c)
		},
		"has another count": func(t *testing.T, g *shardGroup, a *testWorker) {
			g.crash(a)
			g.expectLoads(2*shardTTL, nil)
			g.startOn(g.rig.connect(t), "b", 3, nil)
		},
		"quota exceeded": func(t *testing.T, g *shardGroup, a *testWorker) {
			g.rig.setQuota(t, &coorddv1.QuotaSetRequest{Holds: new(uint64)})
			expel(t, g, a.c)
		},
		"failed to open a session": func(t *testing.T, g *shardGroup, a *testWorker) {
			g.rig.setQuota(t, &coorddv1.QuotaSetRequest{Sessions: new(uint64)})
			expel(t, g, a.c)
		},
		"name is in use": func(t *testing.T, g *shardGroup, a *testWorker) {
			a.cancel()
			g.start("a", nil)
		},
	} {
		t.Run(want, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				fallback := captureDefaultLog(t)
				g := newShardGroup(t, newWatchRig(t), 2)
				a := g.start("a", drainFor(time.Second))
				g.settle(1, time.Second)
				reject(t, g, a)
				fallback.await(t, want)
				time.Sleep(time.Minute) // virtual time, for further attempts
				fallback.expectCount(t, want, 1)
			})
		})
	}
}

func TestElectionRunLogsDiscardedErrorWithoutLogger(t *testing.T) {
	bubble(t, func(t *testing.T) {
		fallback := captureDefaultLog(t)
		r := newRig(t)
		terms := 0
		check(t, r.connect(t).Election("a").Run(t.Context(), nil, func(ctx context.Context, l *Leadership) error {
			terms++
			switch terms {
			case 1:
				r.revokeSilently(t, l.Lock, false)
				return errors.New("disk is full")
			case 2:
				check(t, l.Resign(t.Context()))
				return ctx.Err()
			case 3, 4:
				check(t, l.Resign(t.Context()))
				return errors.Join(ctx.Err(), errors.New("flush failed"))
			case 5:
				check(t, l.Resign(t.Context()))
				time.Sleep(time.Minute) // virtual time
			}
			return nil
		}))
		fallback.expectCount(t, "disk is full", 1)
		fallback.expectCount(t, "flush failed", 1)
		fallback.expectCount(t, "has not returned", 1)
		fallback.expectCount(t, "coordd: ", 3)
	})
}
